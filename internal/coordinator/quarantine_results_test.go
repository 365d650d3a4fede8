package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/health"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func tenantSpec(tenant string, gpus int) gang.Spec {
	spec := simSpec(gpus, min(gpus, 8))
	spec.Tenant = tenant
	return spec
}

// diverge makes one rank of a running gang report a NaN, and returns the UUID of its GPU.
func (w *world) diverge(id gang.ID, rank int) string {
	w.t.Helper()
	uuid := w.core.gangs.Get(id).Lanes()[0].UUIDs()[rank]
	w.reportRankSteps(id, 900, 1000, func(r int, s *msg.RankStep) { s.NotFinite = r == rank })
	return uuid
}

func (w *world) cancelAndDrain(id gang.ID) {
	w.t.Helper()
	w.send(msg.CancelRequest{ID: id, Reply: 900})
	w.until(2, "the gang's lanes are gone", func() bool { return w.state(id).Terminal() && w.core.lanes.Count() == 0 })
}

// divergeOnce runs a two-GPU gang until it diverges, cancels it, and returns the suspected GPU.
func (w *world) divergeOnce(tenant string) string {
	w.t.Helper()
	id := w.startLongRun(tenantSpec(tenant, 2))
	uuid := w.diverge(id, 1)
	w.cancelAndDrain(id)
	return uuid
}

func (w *world) wantQuarantined(when string, want ...string) {
	w.t.Helper()
	slices.Sort(want)
	if got := w.quarantinedGPUs(); !slices.Equal(got, want) {
		w.t.Fatalf("%s, %v are quarantined; want %v", when, got, want)
	}
}

func (w *world) onlyQuarantine() gang.Quarantine {
	w.t.Helper()
	all := w.core.View().Quarantines()
	if len(all) != 1 {
		w.t.Fatalf("quarantines: %+v, want one", all)
	}
	return all[0].Quarantine
}

func TestQuarantine_GangOnAllGPUsRunsUntilItsProgramIsBlamed(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	id := w.startLongRun(tenantSpec("alice", 8))
	for range maxWrongAttempts {
		w.diverge(id, 1)
		w.wantQuarantined("after a NaN")
		w.await(id, gang.Running)
	}
	w.diverge(id, 1)
	w.await(id, gang.Failed)
	w.wantQuarantined("after the gang has failed")
}

func TestQuarantine_SweepKeepsTwoGPUsAndOtherTenantsRun(t *testing.T) {
	w := readyWorld(t, 2, 1, 2)
	for trial := range 8 {
		w.divergeOnce("alice")
		if got, want := len(w.quarantinedGPUs()), min(trial+1, 2); got != want {
			t.Fatalf("after trial %d, %d GPUs are quarantined; want %d", trial, got, want)
		}
		if trial == 4 {
			w.failOver()
		}
	}
	bob := w.startLongRun(tenantSpec("bob", 5))
	w.diverge(bob, 0)
	if got := w.quarantinedGPUs(); len(got) != 3 {
		t.Errorf("%v are quarantined; want one more for bob's results", got)
	}
}

func TestQuarantine_TenantLimitIsOnePercentOfALargeCluster(t *testing.T) {
	w := readyWorld(t, 3, 50, 2)
	for range 6 {
		w.divergeOnce("alice")
	}
	if got := w.quarantinedGPUs(); len(got) != 4 {
		t.Errorf("%v are quarantined; want 4 of 400", got)
	}
}

func TestQuarantine_GangAvoidsASuspectThatStaysInService(t *testing.T) {
	w := readyWorld(t, 4, 3, 2)
	w.divergeOnce("alice")
	w.divergeOnce("alice")
	id := w.startLongRun(tenantSpec("alice", 2))
	suspect := w.diverge(id, 1)
	g := w.core.gangs.Get(id)
	w.until(2, "the gang runs again", func() bool { return g.Attempt() == 2 && g.State() == gang.Running })
	if slices.Contains(w.quarantinedGPUs(), suspect) || slices.Contains(g.Lanes()[0].UUIDs(), suspect) || g.Failures() != 0 {
		t.Errorf("GPU %s is suspect, and the gang runs on %v and has spent %d retries; %v are quarantined", suspect, g.Lanes()[0].UUIDs(), g.Failures(), w.quarantinedGPUs())
	}
}

func TestQuarantine_SkipsTheOnlyNodeThatTheGangMayUse(t *testing.T) {
	w := readyWorld(t, 5, 2, 2)
	spec := tenantSpec("alice", 8)
	spec.Nodes = []string{"client-1"}
	id := w.startLongRun(spec)
	w.diverge(id, 1)
	w.wantQuarantined("after a NaN")
	w.await(id, gang.Running)
}

func TestQuarantine_EndsWhenItsGangNoLongerFits(t *testing.T) {
	w := readyWorld(t, 6, 2, 2)
	w.requireCheck(check.OnQuarantine)
	id := w.startLongRun(tenantSpec("alice", 8))
	g := w.core.gangs.Get(id)
	other := slices.IndexFunc(w.nodes, func(n *simNode) bool { return n.id != g.Members()[0].Node })
	w.startLongRun(tenantSpec("bob", 8))
	suspect := w.diverge(id, 1)
	w.await(id, gang.Queued)
	w.tickFor(5 * time.Second)
	w.wantQuarantined("while the gang can wait for the other node", suspect)

	ineligible := w.nodeView(other, 2)
	ineligible.Eligible = false
	w.send(msg.NodeChanged{Node: ineligible})
	w.tickFor(2 * time.Second)
	w.wantQuarantined("without the other node")
	if got := w.gpusAwaitingCheck(); len(got) > 0 {
		t.Errorf("%v await a check", got)
	}
	w.await(id, gang.Running)
}

func TestQuarantine_ExpiresAfterAnHourAcrossAFailover(t *testing.T) {
	w := readyWorld(t, 7, 1, 2)
	suspect := w.divergeOnce("alice")
	w.jump(59 * time.Minute)
	w.failOver()
	w.wantQuarantined("after 59 minutes", suspect)
	w.jump(time.Minute)
	w.wantQuarantined("after an hour")
	if free := w.firstNode().Free; free != 8 || w.kv[gang.QuarantineKey(suspect)] != nil {
		t.Errorf("%d GPUs are free; stored: %s", free, w.kv[gang.QuarantineKey(suspect)])
	}
}

func TestQuarantine_FailedHealthCheckConfirmsIt(t *testing.T) {
	w := readyWorld(t, 8, 1, 2)
	suspect := w.divergeOnce("alice")
	since := w.onlyQuarantine().Since
	w.must(w.requestErr(msg.HealthCheckFailed{UUID: suspect, Since: since - 1, Reply: 901}))
	if q := w.onlyQuarantine(); !q.Unconfirmed() {
		t.Fatalf("the check of an earlier quarantine confirmed %+v", q)
	}
	for range 3 {
		w.must(w.requestErr(msg.HealthCheckFailed{UUID: suspect, Since: since, Reply: 901}))
		w.failOver()
		w.jump(23 * time.Hour)
		w.wantQuarantined("while the check keeps failing", suspect)
	}
	w.jump(time.Hour)
	w.wantQuarantined("a day after the last failed check")
}

func TestQuarantine_ABrokenHealthCheckDoesNotRaiseTheTenantsLimit(t *testing.T) {
	w := readyWorld(t, 9, 1, 2)
	first := w.divergeOnce("alice")
	w.must(w.requestErr(msg.HealthCheckFailed{UUID: first, Since: w.onlyQuarantine().Since, Reply: 901}))
	second := w.divergeOnce("alice")
	w.divergeOnce("alice")
	w.wantQuarantined("with one confirmed", first, second)
}

// suspectAgain makes a tenant's new gang compute wrong results on a GPU.
func (w *world) suspectAgain(tenant, uuid string) *gangs.Gang {
	w.t.Helper()
	spec := tenantSpec(tenant, 8)
	spec.Elastic = []gang.Size{{GPUs: 4}}
	g := w.core.gangs.Get(w.startLongRun(spec))
	w.diverge(g.ID(), slices.Index(g.Lanes()[0].UUIDs(), uuid))
	return g
}

func TestQuarantine_OnlyAnotherTenantConfirmsIt(t *testing.T) {
	for _, c := range []struct {
		tenant string
		after  time.Duration // the time since the first quarantine expired
		lasts  time.Duration
	}{
		{"bob", 0, 24 * time.Hour},
		{"bob", 24 * time.Hour, time.Hour},
		{"alice", 0, time.Hour},
	} {
		t.Run(fmt.Sprint(c.tenant, " after ", c.after), func(t *testing.T) {
			w := readyWorld(t, 10, 1, 2)
			suspect := w.divergeOnce("alice")
			w.jump(time.Hour)
			w.jump(c.after)
			w.cancelAndDrain(w.suspectAgain(c.tenant, suspect).ID())
			w.failOver()
			w.jump(c.lasts - time.Minute)
			w.wantQuarantined("a minute before its end", suspect)
			w.jump(time.Minute)
			w.wantQuarantined("at its end")
		})
	}
}

func TestQuarantine_OperatorMakesItPermanent(t *testing.T) {
	w := readyWorld(t, 11, 1, 2)
	suspect := w.divergeOnce("alice")
	w.must(w.requestErr(msg.QuarantineRequest{UUID: suspect, Why: "replace it", Reply: 901}))
	w.jump(48 * time.Hour)
	if q := w.onlyQuarantine(); !q.Manual || q.Why != "replace it" {
		t.Errorf("the quarantine is %+v", q)
	}
}

func TestQuarantine_StoredByAnEarlierReleaseExpiresAnHourAfterTheUpgrade(t *testing.T) {
	w := readyWorld(t, 12, 1, 2)
	w.kv["quarantine/GPU-0-1"] = []byte(`{"v":1,"uuid":"GPU-0-1","since_ms":1700000000000,"why":"NaN","gang":"sweep-1idnjrdq","attempt":1}`)
	w.kv["quarantine/GPU-0-2"] = []byte(`{"v":1,"uuid":"GPU-0-2","since_ms":1700000000000,"why":"fan noise","manual":true}`)
	w.failOver()
	w.jump(59 * time.Minute)
	w.failOver()
	w.wantQuarantined("59 minutes after the upgrade", "GPU-0-1", "GPU-0-2")
	w.jump(time.Minute)
	w.wantQuarantined("an hour after the upgrade", "GPU-0-2")
}

func TestQuarantine_RequiredCheckThatCannotRunDoesNotProlongItForever(t *testing.T) {
	w := readyWorld(t, 13, 1, 2)
	w.requireCheck(check.OnQuarantine)
	suspect := w.divergeOnce("alice")
	w.jump(health.UnconfirmedTTL)
	w.must(w.requestErr(msg.CheckRefused{UUIDs: []string{suspect}, Why: "template gangd-check is not registered", Reply: 901}))
	w.failOver()
	if got, b := w.gpusAwaitingCheck(), w.breaker(); !slices.Equal(got, []string{suspect}) || b.Removed != 1 {
		t.Fatalf("%v await a check, and the breaker is %+v", got, b)
	}
	w.jump(health.UnconfirmedTTL)
	if free := w.firstNode().Free; free != 8 {
		t.Errorf("%d GPUs are free, and %v await a check", free, w.gpusAwaitingCheck())
	}
}

func TestQuarantine_BlamedProgramLeavesNoGPUAwaitingACheck(t *testing.T) {
	w := readyWorld(t, 15, 1, 2)
	w.requireCheck(check.OnQuarantine)
	id := w.startLongRun(tenantSpec("alice", 2))
	for range maxWrongAttempts {
		w.diverge(id, 1)
		w.await(id, gang.Running)
	}
	if got := w.quarantinedGPUs(); len(got) != maxWrongAttempts {
		t.Fatalf("%v are quarantined; want one GPU for each wrong result", got)
	}
	w.diverge(id, 1)
	w.await(id, gang.Failed)
	w.wantQuarantined("after the gang has failed")
	if got := w.gpusAwaitingCheck(); len(got) > 0 {
		t.Errorf("%v await a check", got)
	}
}

func TestQuarantine_FailedRequiredCheckKeepsTheGPUOut(t *testing.T) {
	w := readyWorld(t, 14, 1, 2)
	w.requireCheck(check.OnQuarantine)
	suspect := w.divergeOnce("alice")
	w.jump(health.UnconfirmedTTL)
	g := w.submitCheck()
	w.await(g.ID(), gang.Running)
	k := w.keepers[g.Members()[0].Lane]
	w.post(string(k.lane), msg.KeeperError{Keeper: k.id(), Run: k.run, Class: "check", Message: "it computes wrong results"})
	w.until(2, "doctor reports the failed check", func() bool { return w.reportsCondition("it computes wrong results") })
	w.jump(2 * health.UnconfirmedTTL)
	if got := w.gpusAwaitingCheck(); !slices.Equal(got, []string{suspect}) {
		t.Errorf("%v await a check; want %s", got, suspect)
	}
}

func TestQuarantine_IsNamedToTheGangsThatItBlocks(t *testing.T) {
	w := readyWorld(t, 9, 1, 2)
	w.divergeOnce("alice")
	id := w.submit(tenantSpec("bob", 8))
	if reason := w.core.View().Gang(id).Reason; !mentions(reason, "`gangd quarantine` withholds 1 ") {
		t.Errorf("the reason is %q", reason)
	}
}
