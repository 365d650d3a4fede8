package forecast

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// testCluster is an engine with 8-GPU nodes.
type testCluster struct {
	tb      testing.TB
	engine  *scheduler.Engine
	now     time.Time
	seq     uint64
	traffic Traffic
}

func testRules() scheduler.Config {
	return scheduler.Config{
		Levels: []string{"leaf"},
		Tiers: []scheduler.Tier{
			{Name: "high", Priority: 2, Preempts: []string{"low"}, Grace: 10 * time.Second},
			{Name: "low", Priority: 1, Protected: time.Minute},
		},
		Tenants: []scheduler.Tenant{{Name: "capped", Weight: 1, MaxGPUs: 8}},
	}
}

func newTestCluster(tb testing.TB, rules scheduler.Config, nodes int) *testCluster {
	tc := &testCluster{tb: tb, engine: scheduler.New(rules), now: time.Unix(1_800_000_000, 0)}
	var all scheduler.Together
	for i := range nodes {
		n := cluster.Spec{ID: fmt.Sprint("n", i), Domains: []string{fmt.Sprint("l", i/16)}, Schedulable: true}
		for index := range 8 {
			n.GPUs = append(n.GPUs, cluster.GPU{Index: index, Model: "H100", Healthy: true})
		}
		all = append(all, scheduler.NodeSet{Node: n})
	}
	tc.apply(all)
	return tc
}

func (tc *testCluster) apply(ev scheduler.Event) {
	tc.tb.Helper()
	if _, err := tc.engine.Apply(ev, tc.now); err != nil {
		tc.tb.Fatal(err)
	}
}

func (tc *testCluster) gang(tier, tenant string, gpus int, estimate time.Duration) scheduler.Gang {
	tc.seq++
	spec := &gang.Spec{Name: "g", Template: "t", Tier: tier, Tenant: tenant, GPUs: gpus, GPUsPerNode: min(gpus, 8), Estimate: estimate}
	return scheduler.Gang{ID: gang.ID(fmt.Sprint("g", tc.seq)), Seq: tc.seq, Attempt: 1, Spec: spec, Accepted: true}
}

func (tc *testCluster) submit(g scheduler.Gang) gang.ID {
	tc.apply(scheduler.Submit{Gang: g})
	return g.ID
}

func (tc *testCluster) state() State {
	return State{Rules: tc.engine.Rules(), Snapshot: tc.engine.Capture().Snapshot(), Now: tc.now}
}

// simulated and extrapolated are expired functions that force one of the two forecast methods.
func simulated() bool    { return false }
func extrapolated() bool { return true }

func (tc *testCluster) forecast(expired func() bool) *Result {
	tc.tb.Helper()
	r, err := Queue(tc.state(), tc.traffic, expired)
	if err != nil {
		tc.tb.Fatal(err)
	}
	return r
}

// wait returns a gang's expected wait, or -1 if it has none.
func (tc *testCluster) wait(r *Result, id gang.ID) time.Duration {
	if times, _ := r.Of(id, 1); !times.Start.IsZero() {
		return times.Start.Sub(tc.now).Round(time.Second)
	}
	return -1
}

func bothMethods(t *testing.T, test func(*testing.T, func() bool)) {
	t.Run("simulated", func(t *testing.T) { test(t, simulated) })
	t.Run("extrapolated", func(t *testing.T) { test(t, extrapolated) })
}

func TestQueue_Backlog(t *testing.T) {
	bothMethods(t, func(t *testing.T, method func() bool) {
		tc := newTestCluster(t, testRules(), 2)
		var ids []gang.ID
		for range 100 {
			ids = append(ids, tc.submit(tc.gang("low", "a", 8, time.Minute)))
		}
		r := tc.forecast(method)
		for i := 2; i < len(ids); i++ {
			if got, want := tc.wait(r, ids[i]), time.Duration(i/2)*time.Minute; got != want {
				t.Fatalf("gang %d waits %s, want %s", i, got, want)
			}
		}
	})
}

func TestQueue_QuotaDelaysOnlyItsTenant(t *testing.T) {
	bothMethods(t, func(t *testing.T, method func() bool) {
		tc := newTestCluster(t, testRules(), 2)
		var capped, other gang.ID
		for range 10 {
			capped = tc.submit(tc.gang("low", "capped", 8, time.Hour))
		}
		for range 3 {
			other = tc.submit(tc.gang("low", "a", 8, time.Minute))
		}
		if r := tc.forecast(method); tc.wait(r, capped) != 9*time.Hour || tc.wait(r, other) != 2*time.Minute {
			t.Errorf("the capped tenant waits %s and the other %s, want 9h and 2m", tc.wait(r, capped), tc.wait(r, other))
		}
	})
}

func TestQueue_NoStartForGangsThatCannotRun(t *testing.T) {
	bothMethods(t, func(t *testing.T, method func() bool) {
		tc := newTestCluster(t, testRules(), 2)
		tc.submit(tc.gang("low", "a", 16, time.Minute))
		held := tc.gang("low", "a", 8, time.Minute)
		restricted := tc.gang("low", "a", 8, time.Minute)
		model := tc.gang("low", "a", 8, time.Minute)
		held.Held = true
		restricted.Within = []string{"no nodes"}
		model.Spec.GPU = "B200"
		never := map[string]gang.ID{
			"held": tc.submit(held), "restricted": tc.submit(restricted), "absent GPU model": tc.submit(model),
			"too wide": tc.submit(tc.gang("low", "a", 24, time.Minute)), "over quota": tc.submit(tc.gang("low", "capped", 16, time.Minute)),
		}
		last := tc.submit(tc.gang("low", "a", 8, time.Minute))
		r := tc.forecast(method)
		for name, id := range never {
			if got := tc.wait(r, id); got != -1 {
				t.Errorf("%s: the predicted wait is %s, want no prediction", name, got)
			}
		}
		if got := tc.wait(r, last); got != time.Minute {
			t.Errorf("the gang behind the unrunnable ones waits %s, want 1m", got)
		}
	})
}

func TestQueue_VictimResumesFromItsCheckpoint(t *testing.T) {
	tc := newTestCluster(t, testRules(), 1)
	victim := tc.gang("low", "a", 8, 10*time.Minute)
	victim.Spec.Checkpoint = &gang.Checkpoint{Cost: 5 * time.Second}
	tc.submit(victim)
	tc.now = tc.now.Add(20 * time.Second)
	urgent := tc.submit(tc.gang("high", "a", 8, time.Minute))
	last := tc.submit(tc.gang("low", "a", 8, time.Minute))
	if r := tc.forecast(simulated); tc.wait(r, urgent) != 45*time.Second || tc.wait(r, last) != 45*time.Second+10*time.Minute {
		t.Errorf("the preemptor waits %s and the last gang %s, want 45s and 10m45s", tc.wait(r, urgent), tc.wait(r, last))
	}
}

func TestQueue_OverdueRunHasNotEnded(t *testing.T) {
	tc := newTestCluster(t, testRules(), 1)
	tc.submit(tc.gang("low", "a", 8, time.Minute))
	next := tc.submit(tc.gang("low", "a", 8, time.Minute))
	tc.now = tc.now.Add(61 * time.Second)
	if got := tc.wait(tc.forecast(simulated), next); got <= 0 {
		t.Errorf("the predicted wait is %s, want a positive one", got)
	}
}

func TestQueue_ExpectsSteadyTrafficButNoBurst(t *testing.T) {
	for name, c := range map[string]struct {
		gap      time.Duration
		from, to time.Duration
	}{
		"steady": {30 * time.Second, 15 * time.Minute, 40 * time.Minute},
		"burst":  {time.Second, 12 * time.Minute, 12 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			bothMethods(t, func(t *testing.T, method func() bool) {
				rules := testRules()
				rules.Tiers[0].Preempts = nil
				tc := newTestCluster(t, rules, 1)
				for range 20 {
					tc.traffic.Recent.Add(tc.gang("high", "b", 8, 15*time.Second), tc.now)
					tc.now = tc.now.Add(c.gap)
				}
				var last gang.ID
				for range 13 {
					last = tc.submit(tc.gang("low", "a", 8, time.Minute))
				}
				if got := tc.wait(tc.forecast(method), last); got < c.from || got > c.to {
					t.Errorf("the predicted wait is %s, want %s to %s", got, c.from, c.to)
				}
			})
		})
	}
}

func TestResult_Moved(t *testing.T) {
	tc := newTestCluster(t, testRules(), 1)
	running := tc.submit(tc.gang("low", "a", 8, time.Hour))
	next := tc.submit(tc.gang("low", "a", 8, time.Minute))
	first := tc.forecast(simulated)
	tc.apply(scheduler.Progress{ID: running, Attempt: 1, Remaining: 55 * time.Minute})
	if moved := tc.forecast(simulated).Moved(first, 10); len(moved) > 0 {
		t.Errorf("a small correction moved %v", moved)
	}
	tc.apply(scheduler.Progress{ID: running, Attempt: 1, Remaining: time.Minute})
	if r := tc.forecast(simulated); len(r.Moved(first, 10)) != 1 || tc.wait(r, next) != time.Minute {
		t.Errorf("Moved() = %v and the wait is %s, want one gang and 1m", r.Moved(first, 10), tc.wait(r, next))
	}
}
