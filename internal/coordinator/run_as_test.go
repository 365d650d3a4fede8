package coordinator

import (
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// runAsTenant runs a gang of a template with run_as = "tenant", and returns its user and its lane.
func (w *world) runAsTenant(tenant string) (gang.UnixUser, gang.LaneID) {
	w.t.Helper()
	spec := simSpec(8, 8)
	template := msg.Template{Version: w.version, RunAsTenant: true}
	reply := len(w.answers) + 1
	spec.Tenant = tenant
	spec.Reuse = gang.ReuseAny
	spec.RunAs = "forged"
	template.Fill(&spec)
	w.must(template.Admit(&spec))
	w.send(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: template}, Reply: reply})
	w.must(w.answers[reply].Err)
	id := w.answers[reply].Statuses[0].ID
	user := w.core.gangs.Get(id).Spec().RunAs
	w.until(1, "success", func() bool { return w.state(id) == gang.Succeeded })
	return user, w.core.gangs.Get(id).Members()[0].Lane
}

func TestRunAs_EachTenantKeepsItsOwnUserAndLanes(t *testing.T) {
	w := warmWorld(t, 80, 1, 1)
	acme, acmeLane := w.runAsTenant("acme")
	if user, lane := w.runAsTenant("acme"); user != acme || lane != acmeLane {
		t.Errorf("acme's second gang ran as %s in %s, want %s in %s", user, lane, acme, acmeLane)
	}
	globex, globexLane := w.runAsTenant("globex")
	if uid, _, _ := globex.IDs(); globex == acme || globexLane == acmeLane || !gang.IsAssignedID(uid) {
		t.Errorf("globex ran as %s in %s, and acme as %s in %s", globex, globexLane, acme, acmeLane)
	}
	w.core.cfg.Policy.Tenants = map[string]policy.Tenant{"globex": {User: "globex"}}
	if user, lane := w.runAsTenant("globex"); user != "globex" || lane == globexLane {
		t.Errorf("with a configured user, globex ran as %s in %s; its earlier lane is %s", user, lane, globexLane)
	}
	w.restart(1)
	w.until(1, "the leader schedules", func() bool { return w.core.step.Deciding() })
	if user, created := w.core.userIDs.Assign("acme"); user != acme || created {
		t.Errorf("after a failover, acme has %s; newly assigned: %t", user, created)
	}
}

func TestRunAs_RefusesVideos(t *testing.T) {
	if err := (msg.Template{RunAsTenant: true}).Admit(&gang.Spec{Video: "video_1"}); err == nil {
		t.Error("a video's gang was admitted")
	}
}
