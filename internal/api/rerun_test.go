package api

import (
	"encoding/json"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// The expected bytes are the input of the idempotency digest, which is stored with the gang.
func TestRerun_OmitsWhatAcceptanceAdded(t *testing.T) {
	const stored = `{"v":1,"name":"a","template":"t","tenant":"acme","tier":"low","submitter":"ann","gpus":8,"gpus_per_node":4,"estimate_ns":5,
		"max_run_ns":6,"default_max_run":true,"timeouts":{"step_ns":7},"ready_timeout_ns":8,"member_need":{"cores":2},"training":true,
		"run_as":"ann","infra_retries":3,"model":"m@0123","pins":[{"digest":"0123"}],"reuse":"tenant","submission":{"key":"k"}}`
	const want = `[{"name":"a","template":"t","tenant":"acme","tier":"low","gpus":8,"gpus_per_node":4,"estimate_ns":5,` +
		`"timeouts":{"step_ns":7},"infra_retries":3,"model":"m@0123","reuse":"tenant"}]`
	g := gang.Status{Record: gang.Record{State: gang.Failed}}
	if err := json.Unmarshal([]byte(stored), &g.Spec); err != nil {
		t.Fatal(err)
	}
	spec, err := repeated(g, client.RerunRequest{})
	if got := gang.Canonical([]gang.Spec{spec}); err != nil || string(got) != want {
		t.Errorf("got %s, %v", got, err)
	}
}
