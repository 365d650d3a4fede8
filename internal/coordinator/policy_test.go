package coordinator

import (
	"errors"
	"maps"
	"reflect"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

// policyWorld returns a world whose gangs do not end by themselves. Tenants a and b belong to the organization acme.
func policyWorld(t *testing.T, rules policy.Rules) *world {
	w := newWorld(t, 38, 3, 2)
	w.policy = rules
	w.runSteps = 1_000_000
	w.editRules = func(c *scheduler.Config) {
		c.Organizations = []scheduler.Organization{{Name: "acme", Weight: 1}}
		c.Tenants = []scheduler.Tenant{{Name: "a", Organization: "acme"}, {Name: "b", Organization: "acme"}}
	}
	w.failOver()
	return w
}

func (w *world) setPolicy(rules policy.Rules) {
	w.policy = rules
	w.reloadPools()
}

func withTenant(tenant string, s gang.Spec) gang.Spec {
	s.Tenant = tenant
	return s
}

// wantRefusal checks that a submission is refused with the code, that it stores nothing, and that a dry run predicts it.
func (w *world) wantRefusal(code gang.RefusalCode, specs ...gang.Spec) {
	w.t.Helper()
	before := maps.Clone(w.kv)
	_, planned := w.dryRun(func() bool { return false }, specs...)
	for _, err := range []error{planned, w.trySubmit(specs...).Err} {
		if refusal, is := errors.AsType[*gang.RefusedError](err); !is || refusal.Code != code {
			w.t.Fatalf("got %v, want %s", err, code)
		}
	}
	if !reflect.DeepEqual(before, w.kv) {
		w.t.Error("the refusal changed Consul")
	}
}

func TestPolicy_NonPreemptibleGPUsAddUp(t *testing.T) {
	w := policyWorld(t, policy.Rules{Defaults: policy.Tenant{MaxNonPreemptibleGPUs: new(16)}})
	pinned := simSpec(8, 8)
	pinned.Pinned = true
	array := pinned
	array.Array = "0-9%1"
	w.wantRefusal(policy.OverLimit, pinned, pinned, pinned)
	w.must(w.trySubmit(array).Err)
	last := w.submit(pinned)
	w.failOver()
	w.wantRefusal(policy.OverLimit, pinned)
	w.submit(withTenant("other", pinned))
	w.must(w.requestErr(msg.CancelRequest{ID: last, Reply: 901}))
	w.await(last, gang.Cancelled)
	w.submit(pinned)
}

func TestPolicy_SubmissionRate(t *testing.T) {
	w := policyWorld(t, policy.Rules{Defaults: policy.Tenant{SubmissionsPerMinute: 2, Tiers: policy.Allowlist{"production"}}})
	keyed := simSpec(1, 1)
	keyed.Submission = &gang.Submission{Key: "k", Digest: "d"}
	w.wantRefusal(policy.NotAllowed, tierSpec("background", 1, 1)) // does not count toward the rate
	w.must(w.trySubmit(simSpec(1, 1), simSpec(1, 1), simSpec(1, 1)).Err)
	first := w.submit(keyed)
	limited, is := errors.AsType[*gang.RateLimitError](w.trySubmit(simSpec(1, 1)).Err)
	if !is || limited.RetryAfter != 30*time.Second {
		t.Fatalf("the third submission: %+v", limited)
	}
	w.submit(withTenant("other", simSpec(1, 1)))
	if w.submit(keyed) != first {
		t.Error("a repeated submission was not replayed")
	}
	w.now = w.now.Add(30 * time.Second)
	w.submit(simSpec(1, 1))
}

func TestBudget_SuspendsAnOrganizationUntilItIsRaised(t *testing.T) {
	budget := func(gpuSeconds float64) policy.Rules {
		return policy.Rules{Organizations: map[string]policy.Budget{"acme": {Period: policy.Month, Limit: policy.Amount{GPUHours: gpuSeconds / 3600}}}}
	}
	w := policyWorld(t, budget(400))
	saves, _ := w.startGang(2, withTenant("a", checkpointedSpec("production", 8, 8)))
	pinned := withTenant("b", simSpec(8, 8))
	pinned.Pinned = true
	restarts, _ := w.startGang(2, pinned)
	outsider, _ := w.startGang(2, simSpec(8, 8))
	queued := w.submit(withTenant("b", simSpec(8, 8)))
	w.until(2, "the stop", func() bool { return w.core.lanes.Count() == 1 })
	if used := w.core.ledger.Totals()["a"] + w.core.ledger.Totals()["b"]; used < 400_000 || used > 400_000+16*10_000 {
		t.Errorf("the organization used %d GPU-milliseconds", used)
	}
	for range 2 {
		for _, id := range []gang.ID{saves, restarts, queued} {
			w.wantWaitReason(id, client.WaitBudget, `organization "acme"`, "an operator can change budget")
		}
		w.wantRefusal(policy.OverBudget, withTenant("a", simSpec(1, 1)))
		w.failOver()
	}
	if r := w.core.gangs.Get(saves).Record(); r.NewestCheckpoint() == nil || r.Failures > 0 || r.Attempt != 1 || w.core.gangs.Get(outsider).Attempt() != 1 {
		t.Errorf("the stopped gang is %+v", r)
	}
	w.setPolicy(budget(1e9))
	w.await(saves, gang.Running)
}

func TestBudget_RenewsWithItsPeriod(t *testing.T) {
	w := policyWorld(t, policy.Rules{Defaults: policy.Tenant{Budget: policy.Budget{Period: policy.Day, Limit: policy.Amount{GPUHours: 0.02}, KeepRunning: true}}})
	running, _ := w.startGang(2, simSpec(24, 8))
	next := w.submit(simSpec(8, 8))
	w.until(2, "exhaustion", func() bool { return w.core.View().OverBudget("default") != "" })
	w.wantRunning(running)
	w.must(w.requestErr(msg.CancelRequest{ID: running, Reply: 901}))
	w.until(2, "the last charge", func() bool { return w.core.lanes.Count() == 0 })
	w.wantWaitReason(next, client.WaitBudget, "0.02 GPU-hours per day")
	w.now = w.now.Add(24 * time.Hour)
	w.await(next, gang.Running)
}

func TestMaxRun_DeclaredCheckpointCostCannotExtendIt(t *testing.T) {
	w := policyWorld(t, policy.Rules{Tiers: map[string]policy.Tier{"production": {MaxRun: 1000 * time.Hour}}})
	w.onSave = func(*simKeeper, msg.SaveRun) {}
	spec := checkpointedSpec("production", 8, 8)
	spec.MaxRun = 5 * time.Second
	spec.Checkpoint.Cost = 1000 * time.Hour
	id, _ := w.startGang(2, spec)
	g := w.core.gangs.Get(id)
	w.until(2, "max_run", func() bool { return w.core.checkpoints.SavingAtMaxRun(g) })
	w.jump(checkpoints.MaxLastSave + maxRunStep)
	if g.TargetState() != gang.Failed || !mentions(g.Why(), "max_run") {
		t.Errorf("after the longest last save the gang is %s: %s", g.State(), g.Why())
	}
}

func TestHold_OnlyAnOperatorReleasesAnOperatorsHold(t *testing.T) {
	w := policyWorld(t, policy.Rules{})
	w.startGang(2, simSpec(24, 8))
	array := simSpec(8, 8)
	array.Array = "0-1"
	element := w.trySubmit(array).Statuses[0]
	hold := func(held bool, by gang.Actor) error {
		return w.requestErr(msg.HoldRequest{ID: element.ID, Held: held, By: by, Reply: 901})
	}
	w.must(hold(true, gang.ByOperator))
	w.must(hold(true, gang.ByTenant))
	w.failOver()
	for _, err := range []error{hold(false, gang.ByTenant), w.requestErr(msg.ArrayRequest{ID: element.Array.ID, Action: gang.ReleaseArray, By: gang.ByTenant, Reply: 901})} {
		if !errors.Is(err, gang.ErrOperatorHold) {
			t.Errorf("a tenant's release: %v", err)
		}
	}
	w.wantWaitReason(element.ID, client.WaitHeld, "operator")
	w.must(hold(false, gang.ByOperator))
	w.must(hold(true, gang.ByTenant))
	w.must(hold(false, gang.ByTenant))
}

func TestLane_KeepsItsStrictestReuse(t *testing.T) {
	w := modelWorld(t, 1)
	served := make(map[gang.LaneID][]gang.Spec)
	for _, use := range [][2]string{{"a", "tenant"}, {"a", "tenant"}, {"a", "any"}, {"b", "any"}, {"b", "tenant"}, {"a", "tenant"}} {
		spec := withTenant(use[0], simSpec(8, 8))
		spec.Reuse = gang.Reuse(use[1])
		id, keepers := w.startGang(2, spec)
		w.await(id, gang.Succeeded)
		lane := keepers[0].id().Lane
		for _, earlier := range served[lane] {
			if earlier.Tenant != spec.Tenant && (earlier.Reuse == gang.ReuseTenant || spec.Reuse == gang.ReuseTenant) {
				t.Errorf("%v got a lane of tenant %s with reuse %s", use, earlier.Tenant, earlier.Reuse)
			}
		}
		served[lane] = append(served[lane], spec)
	}
	if len(served) != 4 {
		t.Errorf("%d lanes were opened, want 4", len(served))
	}
}

func TestLoadTime_IsLearnedPerTemplate(t *testing.T) {
	w := modelWorld(t, 1)
	slow := simSpec(8, 8)
	slow.Model = "large"
	w.await(w.startCold(slow), gang.Succeeded)
	quick := withTenant("other", slow)
	quick.Template = "quick"
	quick.Reuse = gang.ReuseNever
	for range 3 {
		w.await(w.submit(quick), gang.Succeeded)
	}
	for range 2 {
		if got, other := w.core.engine.Load(slow.LoadKey()), w.core.engine.Load(quick.LoadKey()); !isAbout(got, testLoad) || other > 2*time.Second {
			t.Errorf("load times are %s and %s", got, other)
		}
		w.failOver()
	}
}
