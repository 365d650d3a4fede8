package api

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// The expected bytes are the input of the idempotency digest, which is stored with the gang.
func TestRerun_OmitsWhatAcceptanceAdded(t *testing.T) {
	const stored = `{"v":1,"name":"a","template":"t","tenant":"acme","tier":"low","submitter":"ann","user":"first@laptop","gpus":8,"gpus_per_node":4,"estimate_ns":5,
		"max_run_ns":6,"default_max_run":true,"timeouts":{"step_ns":7},"ready_timeout_ns":8,"member_need":{"cores":2},"training":true,
		"run_as":"ann","infra_retries":3,"model":"m@0123","pins":[{"digest":"0123"}],"reuse":"tenant","submission":{"key":"k"}}`
	const want = `[{"name":"a","template":"t","tenant":"acme","tier":"low","gpus":8,"gpus_per_node":4,"estimate_ns":5,` +
		`"timeouts":{"step_ns":7},"infra_retries":3,"model":"m@0123","reuse":"tenant"}]`
	g := ganginfo.Status{Record: gang.Record{State: gang.Failed}}
	if err := json.Unmarshal([]byte(stored), &g.Spec); err != nil {
		t.Fatal(err)
	}
	spec, err := rerunSpec(g, client.RerunRequest{})
	if got := gang.Canonical([]gang.Spec{spec}); err != nil || string(got) != want {
		t.Errorf("the rerun's spec = %s, %v; want only the fields of the original request", got, err)
	}
}

func TestRerun_UsesTheOriginalsProjectAfterItsUploadHasExpired(t *testing.T) {
	a := newSecuredAgent(t)
	part, err := a.server.uploads.Put(t.Context(), time.Now().AddDate(0, 0, -30), "acme", strings.NewReader("code"))
	if err != nil {
		t.Fatal(err)
	}
	a.gangs[0].State = gang.Failed
	deleted := gang.Artifact{Key: part.Key + "0", SHA256: part.SHA256}
	for project, want := range map[gang.Artifact]int{part: 201, deleted: 422} {
		a.gangs[0].Spec = &gang.Spec{Name: "train", Tenant: "acme", Overrides: &gang.Overrides{Project: []gang.Artifact{project}}}
		if status, body := a.call(t, a.acme, "POST", "/v1/gangs/"+string(ourGang)+"/rerun", "{}"); status != want {
			t.Errorf("rerun with project %s = %d %s, want 201 if it is stored and 422 if not", project.Key, status, body)
		}
	}
}
