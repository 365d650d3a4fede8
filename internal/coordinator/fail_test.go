package coordinator

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

func (w *world) wantWaitReason(id gang.ID, code client.WaitCode, facts ...string) {
	w.t.Helper()
	if s := w.core.View().Gang(id); s.Code != code || !mentions(s.Reason, facts...) {
		w.t.Fatalf("gang is %s with code %q: %s; want %q with %q (%s)", s.State, s.Code, s.Reason, code, facts, s.Why)
	}
	// The metrics count a held gang under the cause of its hold, so skip that code.
	if counted := w.waitingByReason(); code != "" && code != client.WaitHeld && counted[code] == 0 {
		w.t.Fatalf("the metrics count no gang with reason %q: %v", code, counted)
	}
}

func (w *world) wantProblem(facts ...string) {
	w.t.Helper()
	if all := w.core.View().Conditions(); !slices.ContainsFunc(all, func(c ganginfo.Condition) bool { return mentions(c.Problem, facts...) }) {
		w.t.Fatalf("no condition mentions %q: %+v", facts, all)
	}
}

func (w *world) wantVerdict(id gang.ID, kind failure.Kind, party gang.Party, retries int) {
	w.t.Helper()
	rec := w.core.gangs.Get(id).Record()
	if len(rec.Attempts) == 0 || rec.Attempts[0].Failure != string(kind) || rec.Attempts[0].Party != party || rec.Failures != retries {
		w.t.Fatalf("%d retries spent, attempts %+v; want %d retries and failure %s, blamed on the %s", rec.Failures, rec.Attempts, retries, kind, party)
	}
}

func TestStoppedTemplate_HoldsItsGangs(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	first, second := w.submit(simSpec(8, 8)), w.submit(simSpec(8, 8))
	w.templateErr = fmt.Errorf("job was stopped: %w", msg.ErrTemplate)
	w.send(msg.LaneOpened{Lane: w.core.gangs.Get(first).Members()[0].Lane, Err: w.templateErr})
	w.wantVerdict(first, failure.TemplateUnavailable, gang.PartyTemplate, 0)
	other := simSpec(8, 8)
	other.Template = "other"
	w.await(w.submit(other), gang.Succeeded)
	w.wantWaitReason(first, client.WaitTemplateUnavailable, "ddim", "stopped")
	w.wantWaitReason(second, client.WaitTemplateUnavailable, "ddim", "stopped")
	w.templateErr = nil
	w.wantSuccessInAttempt(first, 2)
	w.wantSuccessInAttempt(second, 1)
}

func TestStoppedTemplate_IsNoticedWithoutALaunch(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	w.startLongRun(simSpec(8, 8))
	id := w.submit(simSpec(8, 8))
	held := func() bool { return w.core.View().Gang(id).Code == client.WaitTemplateUnavailable }
	w.templateErr = msg.ErrTemplate
	w.send(msg.TemplateSeen{Name: "ddim", Version: w.version + 1})
	w.until(2, "the hold", held)
	w.failOver()
	w.until(2, "the next leader's hold", held)
}

// startStuckUpload runs a gang until the upload of its result fails with the given cause, and waits for the blob store.
func (w *world) startStuckUpload(cause string) (gang.ID, *simKeeper) {
	spec := simSpec(8, 8)
	spec.Tier = "background"
	spec.MaxRun = time.Minute
	id, keepers := w.startGang(2, spec)
	k := keepers[0]
	w.send(msg.KeeperStage{Keeper: k.id(), Run: k.run, Stage: "write"})
	w.send(msg.KeeperStoreWait{Keeper: k.id(), Run: k.run, Result: true, Err: cause})
	return id, k
}

func TestResult_WaitsForTheBlobStore(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	cause := strings.Repeat("wrapped: ", 100) + "connection refused"
	id, k := w.startStuckUpload(cause)
	preemptor := w.submit(simSpec(8, 8))
	w.elapse(50 * time.Minute) // beyond max_run and finish_timeout
	w.wantWaitReason(id, client.WaitBlobStore, cause)
	w.wantProblem(string(id), cause)
	w.send(msg.KeeperStoreWait{Keeper: k.id(), Run: k.run, Result: true, Err: ""})
	w.wantWaitReason(id, "")
	w.wantSuccessInAttempt(id, 1)
	w.wantSuccessInAttempt(preemptor, 1)
}

func TestResultWait_IsLimited(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	id, _ := w.startStuckUpload(strings.Repeat("wrapped: ", 100) + "connection refused")
	w.elapse(defaultOutageTimeout)
	w.wantVerdict(id, failure.ResultLost, gang.PartyService, 1)
	if why := w.core.gangs.Get(id).Why(); !mentions(why, "outage_timeout", "connection refused") {
		t.Errorf("why = %q", why)
	}
}

func TestDownloadOutage_SpendsNoRetry(t *testing.T) {
	for name, end := range map[string]func(*world, *gangs.Gang){
		"the outage continues": func(w *world, _ *gangs.Gang) { w.elapse(2 * time.Minute) },
		"a peer gives up":      func(w *world, g *gangs.Gang) { w.send(msg.KeeperRankExit{Keeper: g.Lanes()[0].Keeper(), Run: g.Run()}) },
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 1, 2, 2)
			g := w.startDownloadingGang()
			w.send(msg.KeeperStoreWait{Keeper: g.Lanes()[1].Keeper(), Run: g.Run(), Result: false, Err: "connection refused"})
			w.elapse(downloadOutageTimeout - 2*time.Minute)
			w.wantWaitReason(g.ID(), client.WaitBlobStore, "member 1")
			end(w, g)
			w.wantVerdict(g.ID(), failure.BlobUnavailable, gang.PartyService, 0)
		})
	}
}

func TestDelayedPublication_IsExplained(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	id := w.submit(simSpec(8, 8))
	w.await(id, gang.Finishing)
	w.send(msg.Published{Run: msg.Run{Gang: id, Attempt: 1}, Err: errors.New("connection refused")})
	w.wantWaitReason(id, client.WaitBlobStore, "connection refused")
	w.wantProblem("publish")
	w.wantSuccessInAttempt(id, 1)
}

func TestFailedSelfCheck_ExcludesANodeUntilItRecovers(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	id := w.submit(simSpec(8, 8))
	w.send(msg.DriverUp{UUIDs: w.nodes[0].uuids, Problem: "no space left"})
	w.wantVerdict(id, failure.NodeExcluded, gang.PartyNode, 0)
	w.until(2, "no lane", func() bool { return w.core.lanes.Count() == 0 })
	if n := w.core.View().Nodes()[0]; n.State != client.NodeUnhealthy || n.Why != "no space left" || w.state(id) != gang.Queued {
		t.Fatalf("node is %s (%s), gang is %s", n.State, n.Why, w.state(id))
	}
	w.send(msg.DriverUp{UUIDs: w.nodes[0].uuids})
	w.wantSuccessInAttempt(id, 2)
}

func TestFailingGangs_ExcludeNoNode(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	spec := simSpec(8, 8)
	spec.InfraRetries = 0
	for range 20 {
		id, keepers := w.startGang(2, spec)
		w.send(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: "io", Retryable: true, Message: "no space left on device"})
		w.wantVerdict(id, failure.RunnerFailed, gang.PartyGang, 1)
		if n := w.core.View().Nodes()[0]; n.State != client.NodeReady {
			t.Fatalf("node is %s: %s", n.State, n.Why)
		}
	}
}

func TestChangedRules_AreReported(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	w.startLongRun(simSpec(8, 8))
	spec := simSpec(8, 8)
	spec.Tenant = "b"
	spec.Tier = "background"
	id := w.submit(spec)
	if all := w.core.View().Conditions(); len(all) > 0 {
		t.Fatalf("conditions = %+v", all)
	}
	w.editRules = func(rules *scheduler.Config) {
		rules.Tiers = []scheduler.Tier{{Name: "production"}}
		rules.Tenants = []scheduler.Tenant{{Name: "a", Guaranteed: 9}, {Name: "b", MaxGPUs: 4}}
	}
	w.failOver()
	w.wantWaitReason(id, client.WaitQuota, "8 GPUs", "max_gpus = 4", "tier background")
	w.wantProblem("max_gpus = 4", string(id))
	w.wantProblem("tier background", string(id))
	w.wantProblem("guaranteed 9", "8")
}

func TestHealthCheck_EndsOnlyItsOwnQuarantine(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	w.divergeOnce("alice")
	q := w.core.View().Quarantines()[0]
	w.send(msg.EndQuarantineRequest{GPU: q.UUID, CheckedSince: q.Since - 1})
	if len(w.quarantinedGPUs()) != 1 || q.NodeID != w.nodes[0].id {
		t.Fatalf("quarantine %+v; left: %v", q, w.quarantinedGPUs())
	}
	w.send(msg.EndQuarantineRequest{GPU: q.UUID, CheckedSince: q.Since})
	if len(w.quarantinedGPUs()) != 0 {
		t.Error("the quarantine did not end")
	}
}
