package capacity

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

func TestOrdersForPendingGangs(t *testing.T) {
	pool := onDemand()
	pool.DomainSize = map[string]int{"leaf": 4}
	pool.Room.MemoryMiB = 1000
	for name, c := range map[string]struct {
		busy        time.Duration // how long the one existing node stays busy
		count, gpus int
		change      func(*gang.Spec)
		wanted      int
	}{
		"small gangs share nodes":   {time.Hour, 9, 1, func(*gang.Spec) {}, 3},
		"memory runs out first":     {time.Hour, 9, 1, func(s *gang.Spec) { s.MemberNeed.MemoryMiB = 500 }, 6},
		"short gangs take turns":    {time.Hour, 20, 8, func(s *gang.Spec) { s.Estimate = time.Minute }, 3},
		"starts before a boot":      {5 * time.Minute, 1, 8, func(*gang.Spec) {}, 1},
		"part of it is free soon":   {5 * time.Minute, 1, 24, func(*gang.Spec) {}, 3},
		"starts within target_wait": {time.Hour, 1, 8, func(s *gang.Spec) { s.Tier = "patient" }, 1},
		"quota":                     {time.Hour, 9, 8, func(s *gang.Spec) { s.Tenant = "capped" }, 3},
		"fits the open leaf":        {time.Hour, 1, 24, func(s *gang.Spec) { s.Topology.Require = "leaf" }, 4},
		"needs a new leaf":          {time.Hour, 1, 32, func(s *gang.Spec) { s.Topology.Require = "leaf" }, 8},
		"fits no leaf":              {time.Hour, 1, 40, func(s *gang.Spec) { s.Topology.Require = "leaf" }, 1},
		"segments":                  {time.Hour, 1, 32, func(s *gang.Spec) { s.Topology.Segment = 2 }, 6},
		"another GPU model":         {time.Hour, 1, 8, func(s *gang.Spec) { s.GPU = "A100" }, 1},
		"elastic beyond max": {time.Hour, 1, 1024, func(s *gang.Spec) {
			s.Elastic = []gang.Size{{GPUs: 16, Run: 50 * time.Hour}, {GPUs: 1024, Run: time.Hour}}
		}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			r := newHarness(t, pool)
			r.join(pool, 1)
			r.submit(1, 8, c.busy)
			r.submit(c.count, c.gpus, time.Hour, c.change)
			r.wants(c.wanted)
			r.advance(4 * time.Minute)
			r.wants(c.wanted)
		})
	}
}

func TestHeldGangOrdersNothing(t *testing.T) {
	r := newHarness(t, onDemand())
	r.apply(scheduler.Hold{ID: r.submit(1, 8, time.Hour), Held: true})
	r.wants(0)
}

func TestTemplateConstraintsSelectNodesAndPools(t *testing.T) {
	r := newHarness(t, onDemand(), spot())
	fixed := onDemand()
	r.apply(scheduler.NodeSet{Node: fixed.NodeSpec([]string{"leaf"}, 0)})
	r.in.Allows = func(_ *gang.Spec, pool string) bool { return pool != "spot" }
	r.submit(1, 16, time.Hour)
	r.wants(1, 0)
	r.in.AllowsNode = func(*gang.Spec, *cluster.Node) bool { return false }
	r.wants(2, 0)
}

func TestPoolIsChosenByCostOfWork(t *testing.T) {
	a100 := onDemand()
	expensiveSpot := spot()
	a100.Name = "a100"
	a100.GPU = "A100"
	a100.Price = 50
	expensiveSpot.Price = 90
	r := newHarness(t, onDemand(), a100, expensiveSpot)
	r.submit(1, 8, 20*time.Hour, func(s *gang.Spec) { s.Model = "small" })
	r.wants(0, 1, 0)
	r.submit(1, 8, 20*time.Hour, func(s *gang.Spec) { s.Model = "large" })
	r.wants(0, 1, 1)
	r.submit(1, 8, 20*time.Hour, func(s *gang.Spec) {
		s.Model = "large"
		s.Checkpoint.Every = 0
	})
	r.wants(1, 1, 1)
	r.submit(1, 8, time.Hour, func(s *gang.Spec) {
		s.Model = "large"
		s.Checkpoint = nil
	})
	r.wants(2, 1, 1)
	r.wants(2, 1, 1)
	r.expect(len(r.plan.Prefetch) == 2 && r.plan.Prefetch[0].Name == "large", "models in order of demand")
}

func TestSpotShareIsLimited(t *testing.T) {
	r := newHarness(t, onDemand(), spot())
	r.configure(func(c *Config) { c.MaxSpotShare = 0.7 })
	r.submit(10, 8, time.Hour)
	r.wants(3, 7)
}

func TestGangSpansPools(t *testing.T) {
	r := newHarness(t, onDemand(), spot())
	r.submit(1, 1024, time.Hour)
	r.wants(28, 100)
}

func TestGangNearItsDeadlineAvoidsSpot(t *testing.T) {
	for slack, onDemandNodes := range map[time.Duration]int{time.Hour: 0, 15 * time.Minute: 1} {
		r := newHarness(t, onDemand(), spot())
		deadline := r.in.Now.Add(time.Hour + slack)
		r.in.Deadline = func(gang.ID) time.Time { return deadline }
		r.submit(1, 8, time.Hour)
		r.expect(r.planner.AvoidsSpot(r.in.Now, deadline, time.Hour) == (onDemandNodes > 0), "the same answer on submission")
		r.advance(boot)
		r.wants(onDemandNodes, 1-onDemandNodes)
		r.expect(len(r.plan.AvoidSpot) == onDemandNodes, "a restriction near the deadline only")
	}
}

func TestReclaimFallsBackImmediately(t *testing.T) {
	r := newHarness(t, onDemand(), spot())
	r.join(spot(), 2)
	r.round()
	r.in.Nodes[0].Phase = Reclaimed
	r.in.Nodes[1].Phase = Reclaimed
	r.round()
	r.submit(1, 16, time.Hour)
	r.wants(2, 2)
	r.remove("spot-0")
	r.remove("spot-1")
	r.failOver()
	r.wants(2, 2)
	r.join(onDemand(), 2)
	r.advance(2 * time.Hour)
	r.wants(0, 0)
}

func TestReplacementJoinsBeforeTheLostNodeIsDown(t *testing.T) {
	for _, phase := range []Phase{Reclaimed, NotReady} {
		r := newHarness(t, spot())
		r.join(spot(), 2)
		r.round()
		r.in.Nodes[0].Phase = phase
		r.in.Nodes[1].Phase = phase
		r.wants(2)
		r.join(spot(), 2)
		r.wants(2)
		r.in.Nodes[1].Phase = Ready // another machine reports its GPUs
		r.wants(2)
		r.in.Nodes[1].Phase = NotReady
		r.failOver()
		r.remove("spot-0")
		r.wants(2)
		r.expect(r.plan.Pools[0].Pending == 0 && r.plan.Pools[0].CommittedCost == 80, "no further order")
	}
}

func TestSteadyLoadMovesToACheaperPoolBeforeNodesLeave(t *testing.T) {
	r := newHarness(t, onDemand(), spot())
	r.join(onDemand(), 6)
	r.stream(boot)
	r.expect(r.plan.Pools[0].Ready == 6 && r.plan.Pools[1].Pending >= 6, "both pools during the boot")
	r.join(spot(), r.plan.Pools[1].Pending)
	r.stream(boot)
	r.expect(r.plan.Pools[0].Wanted == 0, "no on-demand nodes")
}

func TestBootTimeIsLearned(t *testing.T) {
	r := newHarness(t, onDemand())
	r.submit(1, 24, 8*time.Minute)
	r.advance(3 * time.Minute)
	r.join(onDemand(), 3)
	r.submit(1, 8, time.Hour)
	r.wants(4)
	r.expect(r.plan.Pools[0].Boot == 3*time.Minute, "a boot of three minutes")
}

func TestHeadroomFollowsTargetWaitWithoutFlapping(t *testing.T) {
	for tier, nodes := range map[string]int{"plain": 7, "urgent": 12} {
		r := newHarness(t, onDemand())
		inTier := func(s *gang.Spec) { s.Tier = tier }
		r.configure(func(c *Config) { c.ScaleDownAfter = boot })
		r.join(onDemand(), 20)
		r.stream(time.Hour, inTier)
		for range 60 {
			r.stream(time.Minute, inTier)
			r.expect(r.plan.Pools[0].Wanted == nodes, fmt.Sprint(nodes, " nodes for tier ", tier))
		}
		r.advance(2 * boot)
		r.wants(0)
	}
}

func TestFailoverKeepsHeadroom(t *testing.T) {
	r := newHarness(t, onDemand())
	urgent := func(s *gang.Spec) { s.Tier = "urgent" }
	r.join(onDemand(), 12)
	r.stream(time.Hour, urgent)
	before := r.plan.Pools[0].Ready
	r.failOver()
	for range 20 {
		r.stream(time.Minute, urgent)
		r.expect(r.plan.Pools[0].Ready == before, "the same nodes")
	}
}

func TestTrend(t *testing.T) {
	for name, c := range map[string]struct {
		rate func(i int) int
		want float64
	}{
		"ramp":      {func(i int) int { return 100 + i }, 200},
		"burst":     {func(i int) int { return 100 + i/88*5000 }, 100},
		"step up":   {func(i int) int { return 100 + i/85*200 }, maxOvershoot * 300},
		"step down": {func(i int) int { return 100 - i/85*100 }, 0},
	} {
		var samples []float64
		for i := range maxBuckets {
			samples = append(samples, float64(c.rate(i)))
		}
		if got := fitTrend(samples, func(int) float64 { return 1 }).extrapolate(10); math.Abs(got-c.want) > 0.03*c.want {
			t.Errorf("%s: got %.1f, want %.0f", name, got, c.want)
		}
	}
}

func TestLeastValuableNodesLeaveFirst(t *testing.T) {
	pool := onDemand()
	pool.DomainSize = map[string]int{"leaf": 4}
	pool.Min = 3
	r := newHarness(t, pool)
	r.join(pool, 5)
	for _, i := range []int{0, 2, 3, 4} {
		r.in.Nodes[i].CachedBytes = 1 << 30
	}
	r.advance(boot)
	r.expect(slices.Equal(r.plan.Drains, []Drain{{Node: "on-demand-1"}, {Node: "on-demand-4"}}), "the cold node and the broken-up leaf to go")
}

func TestAutoscalerRemovesAnotherEmptyNode(t *testing.T) {
	pool := onDemand()
	pool.Min = 1
	r := newHarness(t, pool)
	r.join(pool, 2)
	r.advance(boot)
	r.expect(r.plan.Drains[0].Node == "on-demand-1", "the second node to go")
	r.in.Nodes[0].Phase = Leaving
	r.wants(1)
	r.remove("on-demand-0")
	r.wants(1)
	r.expect(r.plan.Pools[0].Ready == 1 && r.plan.Pools[0].Pending == 0, "the emptied node back in service")
}

func TestLongGangsAreConsolidatedOnlyIfTheyCanMove(t *testing.T) {
	for pinned, drains := range map[bool]int{false: 1, true: 0} {
		r := newHarness(t, onDemand())
		for range 2 {
			r.join(onDemand(), 1)
			r.submit(1, 2, 5*time.Hour, func(s *gang.Spec) { s.Pinned = pinned })
			r.submit(1, 6, time.Minute)
		}
		r.advance(boot)
		r.wants(2)
		r.expect(len(r.plan.Drains) == drains && (pinned || r.plan.Drains[0].Evict), fmt.Sprint(drains, " evictions"))
	}
}

func TestLoweredLimitsShrinkABusyFleet(t *testing.T) {
	for _, lower := range []func(*Config){func(c *Config) { c.MaxHourlyCost = 250 }, func(c *Config) { c.Pools[0].Max = 2 }} {
		r := newHarness(t, onDemand())
		r.join(onDemand(), 4)
		r.configure(lower)
		r.submit(10, 8, 20*time.Minute)
		r.advance(3 * boot)
		r.wants(2)
		r.expect(len(r.plan.Drains) == 2, "two drains")
	}
}

// BenchmarkPlan is one round on 2,000 busy nodes, including the scheduler's view.
func BenchmarkPlan(b *testing.B) {
	for _, queued := range []int{100, 100_000} {
		b.Run(fmt.Sprint(queued), func(b *testing.B) {
			pool := onDemand()
			pool.Max = 2000
			pool.DomainSize = map[string]int{"leaf": 16}
			r := newHarness(b, pool)
			r.join(pool, pool.Max)
			r.submit(pool.Max+queued, 8, 3*time.Minute)
			for b.Loop() {
				r.in.Demand = r.engine.Demand(r.in.Now)
				r.planner.Plan(r.in)
			}
		})
	}
}
