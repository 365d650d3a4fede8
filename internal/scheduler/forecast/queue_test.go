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
	s := &testCluster{tb: tb, engine: scheduler.New(rules), now: time.Unix(1_800_000_000, 0)}
	var all scheduler.Together
	for i := range nodes {
		n := cluster.Spec{ID: fmt.Sprint("n", i), Domains: []string{fmt.Sprint("l", i/16)}, Schedulable: true}
		for index := range 8 {
			n.GPUs = append(n.GPUs, cluster.GPU{Index: index, Model: "H100", Healthy: true})
		}
		all = append(all, scheduler.NodeSet{Node: n})
	}
	s.apply(all)
	return s
}

func (s *testCluster) apply(ev scheduler.Event) {
	s.tb.Helper()
	if _, err := s.engine.Apply(ev, s.now); err != nil {
		s.tb.Fatal(err)
	}
}

func (s *testCluster) gang(tier, tenant string, gpus int, estimate time.Duration) scheduler.Gang {
	s.seq++
	spec := &gang.Spec{Name: "g", Template: "t", Tier: tier, Tenant: tenant, GPUs: gpus, GPUsPerNode: min(gpus, 8), Estimate: estimate}
	return scheduler.Gang{ID: gang.ID(fmt.Sprint("g", s.seq)), Seq: s.seq, Attempt: 1, Spec: spec, Accepted: true}
}

func (s *testCluster) submit(g scheduler.Gang) gang.ID {
	s.apply(scheduler.Submit{Gang: g})
	return g.ID
}

func (s *testCluster) state() State {
	return State{Rules: s.engine.Rules(), Snapshot: s.engine.Capture().Snapshot(), Now: s.now}
}

// simulated and extrapolated are expired functions that force one of the two forecast methods.
func simulated() bool    { return false }
func extrapolated() bool { return true }

func (s *testCluster) forecast(expired func() bool) *Result {
	s.tb.Helper()
	r, err := Queue(s.state(), s.traffic, expired)
	if err != nil {
		s.tb.Fatal(err)
	}
	return r
}

// wait returns a gang's expected wait, or -1 if it has none.
func (s *testCluster) wait(r *Result, id gang.ID) time.Duration {
	if times, _ := r.Of(id, 1); !times.Start.IsZero() {
		return times.Start.Sub(s.now).Round(time.Second)
	}
	return -1
}

func bothMethods(t *testing.T, test func(*testing.T, func() bool)) {
	t.Run("simulated", func(t *testing.T) { test(t, simulated) })
	t.Run("extrapolated", func(t *testing.T) { test(t, extrapolated) })
}

func TestQueue_Backlog(t *testing.T) {
	bothMethods(t, func(t *testing.T, method func() bool) {
		s := newTestCluster(t, testRules(), 2)
		var ids []gang.ID
		for range 100 {
			ids = append(ids, s.submit(s.gang("low", "a", 8, time.Minute)))
		}
		r := s.forecast(method)
		for i := 2; i < len(ids); i++ {
			if got, want := s.wait(r, ids[i]), time.Duration(i/2)*time.Minute; got != want {
				t.Fatalf("gang %d waits %s, want %s", i, got, want)
			}
		}
	})
}

func TestQueue_QuotaDelaysOnlyItsTenant(t *testing.T) {
	bothMethods(t, func(t *testing.T, method func() bool) {
		s := newTestCluster(t, testRules(), 2)
		var capped, other gang.ID
		for range 10 {
			capped = s.submit(s.gang("low", "capped", 8, time.Hour))
		}
		for range 3 {
			other = s.submit(s.gang("low", "a", 8, time.Minute))
		}
		if r := s.forecast(method); s.wait(r, capped) != 9*time.Hour || s.wait(r, other) != 2*time.Minute {
			t.Errorf("the capped tenant waits %s, the other %s", s.wait(r, capped), s.wait(r, other))
		}
	})
}

func TestQueue_NoStartForGangsThatCannotRun(t *testing.T) {
	bothMethods(t, func(t *testing.T, method func() bool) {
		s := newTestCluster(t, testRules(), 2)
		s.submit(s.gang("low", "a", 16, time.Minute))
		held := s.gang("low", "a", 8, time.Minute)
		restricted := s.gang("low", "a", 8, time.Minute)
		model := s.gang("low", "a", 8, time.Minute)
		held.Held = true
		restricted.Within = []string{"no nodes"}
		model.Spec.GPU = "B200"
		never := map[string]gang.ID{
			"held": s.submit(held), "restricted": s.submit(restricted), "absent GPU model": s.submit(model),
			"too wide": s.submit(s.gang("low", "a", 24, time.Minute)), "over quota": s.submit(s.gang("low", "capped", 16, time.Minute)),
		}
		last := s.submit(s.gang("low", "a", 8, time.Minute))
		r := s.forecast(method)
		for name, id := range never {
			if got := s.wait(r, id); got != -1 {
				t.Errorf("%s: waits %s", name, got)
			}
		}
		if got := s.wait(r, last); got != time.Minute {
			t.Errorf("the gang behind them waits %s", got)
		}
	})
}

func TestQueue_VictimResumesFromItsCheckpoint(t *testing.T) {
	s := newTestCluster(t, testRules(), 1)
	victim := s.gang("low", "a", 8, 10*time.Minute)
	victim.Spec.Checkpoint = &gang.Checkpoint{Cost: 5 * time.Second}
	s.submit(victim)
	s.now = s.now.Add(20 * time.Second)
	urgent := s.submit(s.gang("high", "a", 8, time.Minute))
	last := s.submit(s.gang("low", "a", 8, time.Minute))
	if r := s.forecast(simulated); s.wait(r, urgent) != 45*time.Second || s.wait(r, last) != 45*time.Second+10*time.Minute {
		t.Errorf("the preemptor waits %s, the last gang %s", s.wait(r, urgent), s.wait(r, last))
	}
}

func TestQueue_OverdueRunHasNotEnded(t *testing.T) {
	s := newTestCluster(t, testRules(), 1)
	s.submit(s.gang("low", "a", 8, time.Minute))
	next := s.submit(s.gang("low", "a", 8, time.Minute))
	s.now = s.now.Add(61 * time.Second)
	if got := s.wait(s.forecast(simulated), next); got <= 0 {
		t.Errorf("waits %s", got)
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
				s := newTestCluster(t, rules, 1)
				for range 20 {
					s.traffic.Recent.Add(s.gang("high", "b", 8, 15*time.Second), s.now)
					s.now = s.now.Add(c.gap)
				}
				var last gang.ID
				for range 13 {
					last = s.submit(s.gang("low", "a", 8, time.Minute))
				}
				if got := s.wait(s.forecast(method), last); got < c.from || got > c.to {
					t.Errorf("waits %s, want %s to %s", got, c.from, c.to)
				}
			})
		})
	}
}

func TestResult_Moved(t *testing.T) {
	s := newTestCluster(t, testRules(), 1)
	running := s.submit(s.gang("low", "a", 8, time.Hour))
	next := s.submit(s.gang("low", "a", 8, time.Minute))
	first := s.forecast(simulated)
	s.apply(scheduler.Progress{ID: running, Attempt: 1, Remaining: 55 * time.Minute})
	if moved := s.forecast(simulated).Moved(first, 10); len(moved) > 0 {
		t.Errorf("a small correction moved %v", moved)
	}
	s.apply(scheduler.Progress{ID: running, Attempt: 1, Remaining: time.Minute})
	if r := s.forecast(simulated); len(r.Moved(first, 10)) != 1 || s.wait(r, next) != time.Minute {
		t.Errorf("moved %v, waits %s", r.Moved(first, 10), s.wait(r, next))
	}
}
