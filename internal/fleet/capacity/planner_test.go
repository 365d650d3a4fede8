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

func TestPlanner_OrdersNodesForPendingGangs(t *testing.T) {
	pool := onDemand()
	pool.DomainSize = map[string]int{"leaf": 4}
	pool.Allocatable.MemoryMiB = 1000
	for name, c := range map[string]struct {
		busy        time.Duration // how long the one existing node stays busy
		count, gpus int
		change      func(*gang.Spec)
		wanted      int
	}{
		"small gangs share nodes":              {time.Hour, 9, 1, func(*gang.Spec) {}, 3},
		"memory runs out first":                {time.Hour, 9, 1, func(s *gang.Spec) { s.MemberNeed.MemoryMiB = 500 }, 6},
		"short gangs run one after another":    {time.Hour, 20, 8, func(s *gang.Spec) { s.Estimate = time.Minute }, 3},
		"starts before a new node could boot":  {5 * time.Minute, 1, 8, func(*gang.Spec) {}, 1},
		"one of the gang's nodes is free soon": {5 * time.Minute, 1, 24, func(*gang.Spec) {}, 3},
		"starts within target_wait":            {time.Hour, 1, 8, func(s *gang.Spec) { s.Tier = "patient" }, 1},
		"quota":                                {time.Hour, 9, 8, func(s *gang.Spec) { s.Tenant = "capped" }, 3},
		"fits the open leaf":                   {time.Hour, 1, 24, func(s *gang.Spec) { s.Topology.Require = "leaf" }, 4},
		"needs a new leaf":                     {time.Hour, 1, 32, func(s *gang.Spec) { s.Topology.Require = "leaf" }, 8},
		"fits no leaf":                         {time.Hour, 1, 40, func(s *gang.Spec) { s.Topology.Require = "leaf" }, 1},
		"segments":                             {time.Hour, 1, 32, func(s *gang.Spec) { s.Topology.Segment = 2 }, 6},
		"another GPU model":                    {time.Hour, 1, 8, func(s *gang.Spec) { s.GPU = "A100" }, 1},
		"elastic beyond max": {time.Hour, 1, 1024, func(s *gang.Spec) {
			s.Elastic = []gang.Size{{GPUs: 16, Run: 50 * time.Hour}, {GPUs: 1024, Run: time.Hour}}
		}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarness(t, pool)
			h.join(pool, 1)
			h.submit(1, 8, c.busy)
			h.submit(c.count, c.gpus, time.Hour, c.change)
			h.requireWanted(c.wanted)
			h.advance(4 * time.Minute)
			h.requireWanted(c.wanted)
		})
	}
}

func TestPlanner_OrdersNothingForAHeldGang(t *testing.T) {
	h := newHarness(t, onDemand())
	h.apply(scheduler.Hold{ID: h.submit(1, 8, time.Hour), Held: true})
	h.requireWanted(0)
}

func TestPlanner_ObeysTemplateConstraints(t *testing.T) {
	h := newHarness(t, onDemand(), spot())
	fixed := onDemand()
	h.apply(scheduler.NodeSet{Node: fixed.NodeSpec([]string{"leaf"}, 0)})
	h.input.Allows = func(_ *gang.Spec, pool string) bool { return pool != "spot" }
	h.submit(1, 16, time.Hour)
	h.requireWanted(1, 0)
	h.input.AllowsNode = func(*gang.Spec, *cluster.Node) bool { return false }
	h.requireWanted(2, 0)
}

func TestPlanner_ChoosesThePoolByCostOfWork(t *testing.T) {
	a100 := onDemand()
	expensiveSpot := spot()
	a100.Name = "a100"
	a100.GPU = "A100"
	a100.Price = 50
	expensiveSpot.Price = 90
	h := newHarness(t, onDemand(), a100, expensiveSpot)
	h.submit(1, 8, 20*time.Hour, func(s *gang.Spec) { s.Model = "small" })
	h.requireWanted(0, 1, 0)
	h.submit(1, 8, 20*time.Hour, func(s *gang.Spec) { s.Model = "large" })
	h.requireWanted(0, 1, 1)
	h.submit(1, 8, 20*time.Hour, func(s *gang.Spec) {
		s.Model = "large"
		s.Checkpoint.Every = 0
	})
	h.requireWanted(1, 1, 1)
	h.submit(1, 8, time.Hour, func(s *gang.Spec) {
		s.Model = "large"
		s.Checkpoint = nil
	})
	h.requireWanted(2, 1, 1)
	h.requireWanted(2, 1, 1)
	h.require(len(h.plan.Prefetch) == 2 && h.plan.Prefetch[0].Name == "large", "models in order of demand")
}

func TestPlanner_LimitsTheSpotShare(t *testing.T) {
	h := newHarness(t, onDemand(), spot())
	h.configure(func(c *Config) { c.MaxSpotShare = 0.7 })
	h.submit(10, 8, time.Hour)
	h.requireWanted(3, 7)
}

func TestPlanner_OrdersOneGangFromSeveralPools(t *testing.T) {
	h := newHarness(t, onDemand(), spot())
	h.submit(1, 1024, time.Hour)
	h.requireWanted(28, 100)
}

func TestPlanner_AvoidsSpotNearADeadline(t *testing.T) {
	for slack, onDemandNodes := range map[time.Duration]int{time.Hour: 0, 15 * time.Minute: 1} {
		h := newHarness(t, onDemand(), spot())
		deadline := h.input.Now.Add(time.Hour + slack)
		h.input.Deadline = func(gang.ID) time.Time { return deadline }
		h.submit(1, 8, time.Hour)
		h.require(h.planner.AvoidsSpot(h.input.Now, deadline, time.Hour) == (onDemandNodes > 0), "AvoidsSpot to agree with the plan")
		h.advance(boot)
		h.requireWanted(onDemandNodes, 1-onDemandNodes)
		h.require(len(h.plan.AvoidSpot) == onDemandNodes, "a restriction near the deadline only")
	}
}

func TestPlanner_FallsBackImmediatelyAfterASpotReclaim(t *testing.T) {
	h := newHarness(t, onDemand(), spot())
	h.join(spot(), 2)
	h.round()
	h.input.Nodes[0].Phase = Reclaimed
	h.input.Nodes[1].Phase = Reclaimed
	h.round()
	h.submit(1, 16, time.Hour)
	h.requireWanted(2, 2)
	h.remove("spot-0")
	h.remove("spot-1")
	h.failOver()
	h.requireWanted(2, 2)
	h.join(onDemand(), 2)
	h.advance(2 * time.Hour)
	h.requireWanted(0, 0)
}

func TestPlanner_RecognizesAReplacementBeforeTheLostNodeIsDown(t *testing.T) {
	for _, phase := range []Phase{Reclaimed, NotReady} {
		h := newHarness(t, spot())
		h.join(spot(), 2)
		h.round()
		h.input.Nodes[0].Phase = phase
		h.input.Nodes[1].Phase = phase
		h.requireWanted(2)
		h.join(spot(), 2)
		h.requireWanted(2)
		h.input.Nodes[1].Phase = Ready // Another machine reports this node's GPUs.
		h.requireWanted(2)
		h.input.Nodes[1].Phase = NotReady
		h.failOver()
		h.remove("spot-0")
		h.requireWanted(2)
		h.require(h.plan.Pools[0].Pending == 0 && h.plan.Pools[0].CommittedCost == 80, "no further order")
	}
}

func TestPlanner_MovesSteadyLoadToACheaperPoolBeforeDraining(t *testing.T) {
	h := newHarness(t, onDemand(), spot())
	h.join(onDemand(), 6)
	h.submitStream(boot)
	h.require(h.plan.Pools[0].Ready == 6 && h.plan.Pools[1].Pending >= 6, "both pools during the boot")
	h.join(spot(), h.plan.Pools[1].Pending)
	h.submitStream(boot)
	h.require(h.plan.Pools[0].Wanted == 0, "no on-demand nodes")
}

func TestPlanner_LearnsTheBootTime(t *testing.T) {
	h := newHarness(t, onDemand())
	h.submit(1, 24, 8*time.Minute)
	h.advance(3 * time.Minute)
	h.join(onDemand(), 3)
	h.submit(1, 8, time.Hour)
	h.requireWanted(4)
	h.require(h.plan.Pools[0].Boot == 3*time.Minute, "a boot of three minutes")
}

func TestPlanner_SizesHeadroomByTargetWaitWithoutFlapping(t *testing.T) {
	for tier, nodes := range map[string]int{"plain": 7, "urgent": 12} {
		h := newHarness(t, onDemand())
		inTier := func(s *gang.Spec) { s.Tier = tier }
		h.configure(func(c *Config) { c.ScaleDownAfter = boot })
		h.join(onDemand(), 20)
		h.submitStream(time.Hour, inTier)
		for range 60 {
			h.submitStream(time.Minute, inTier)
			h.require(h.plan.Pools[0].Wanted == nodes, fmt.Sprint(nodes, " nodes for tier ", tier))
		}
		h.advance(2 * boot)
		h.requireWanted(0)
	}
}

func TestPlanner_KeepsHeadroomAfterAFailover(t *testing.T) {
	h := newHarness(t, onDemand())
	urgent := func(s *gang.Spec) { s.Tier = "urgent" }
	h.join(onDemand(), 12)
	h.submitStream(time.Hour, urgent)
	before := h.plan.Pools[0].Ready
	h.failOver()
	for range 20 {
		h.submitStream(time.Minute, urgent)
		h.require(h.plan.Pools[0].Ready == before, "as many ready nodes as before the failover")
	}
}

func TestFitTrend_PredictsRampsAndStepsButNotBursts(t *testing.T) {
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

func TestPlanner_DrainsTheLeastValuableNodesFirst(t *testing.T) {
	pool := onDemand()
	pool.DomainSize = map[string]int{"leaf": 4}
	pool.Min = 3
	h := newHarness(t, pool)
	h.join(pool, 5)
	for _, i := range []int{0, 2, 3, 4} {
		h.input.Nodes[i].CachedBytes = 1 << 30
	}
	h.advance(boot)
	h.require(slices.Equal(h.plan.Drains, []Drain{{Node: "on-demand-1"}, {Node: "on-demand-4"}}), "drains of the node without cached weights and the node in the incomplete leaf")
}

func TestPlanner_ReusesAReleasedNodeIfTheAutoscalerRemovesAnother(t *testing.T) {
	pool := onDemand()
	pool.Min = 1
	h := newHarness(t, pool)
	h.join(pool, 2)
	h.advance(boot)
	h.require(h.plan.Drains[0].Node == "on-demand-1", "the second node to be drained")
	h.input.Nodes[0].Phase = Leaving
	h.requireWanted(1)
	h.remove("on-demand-0")
	h.requireWanted(1)
	h.require(h.plan.Pools[0].Ready == 1 && h.plan.Pools[0].Pending == 0, "the emptied node back in service")
}

func TestPlanner_ConsolidatesOnlyGangsThatCanMove(t *testing.T) {
	for pinned, drains := range map[bool]int{false: 1, true: 0} {
		h := newHarness(t, onDemand())
		for range 2 {
			h.join(onDemand(), 1)
			h.submit(1, 2, 5*time.Hour, func(s *gang.Spec) { s.Pinned = pinned })
			h.submit(1, 6, time.Minute)
		}
		h.advance(boot)
		h.requireWanted(2)
		h.require(len(h.plan.Drains) == drains && (pinned || h.plan.Drains[0].Evict), fmt.Sprint(drains, " evictions"))
	}
}

func TestPlanner_ShrinksABusyFleetToLoweredLimits(t *testing.T) {
	for _, lower := range []func(*Config){func(c *Config) { c.MaxHourlyCost = 250 }, func(c *Config) { c.Pools[0].Max = 2 }} {
		h := newHarness(t, onDemand())
		h.join(onDemand(), 4)
		h.configure(lower)
		h.submit(10, 8, 20*time.Minute)
		h.advance(3 * boot)
		h.requireWanted(2)
		h.require(len(h.plan.Drains) == 2, "two drains")
	}
}

// BenchmarkPlan is one round on 2,000 busy nodes, including the scheduler's view.
func BenchmarkPlan(b *testing.B) {
	for _, queued := range []int{100, 100_000} {
		b.Run(fmt.Sprint(queued), func(b *testing.B) {
			pool := onDemand()
			pool.Max = 2000
			pool.DomainSize = map[string]int{"leaf": 16}
			h := newHarness(b, pool)
			h.join(pool, pool.Max)
			h.submit(pool.Max+queued, 8, 3*time.Minute)
			for b.Loop() {
				h.input.Demand = h.engine.Demand(h.input.Now)
				h.planner.Plan(h.input)
			}
		})
	}
}

func TestPlanner_ReplacesReservedNodesForOtherTenants(t *testing.T) {
	h := newHarness(t, onDemand())
	h.join(onDemand(), 1)
	h.input.Nodes[0].Reserved = true
	window := scheduler.Window{Name: "paper", From: h.input.Now, Until: h.input.Now.Add(24 * time.Hour), Nodes: []string{h.input.Nodes[0].ID}, Tenants: []string{"lab"}}
	h.apply(scheduler.WindowSet{Window: window})
	h.advance(30 * time.Minute)
	h.requireWanted(1)
	h.require(len(h.plan.Drains) == 0, "no drain of the idle reserved node")
	h.submit(1, 8, time.Hour, func(s *gang.Spec) { s.Checkpoint = nil })
	h.requireWanted(2)
}

func TestPlanner_OrdersNothingForAGangThatNewNodesWouldExclude(t *testing.T) {
	h := newHarness(t, onDemand())
	h.apply(scheduler.WindowSet{Window: scheduler.Window{Name: "paper", From: h.input.Now, Until: h.input.Now.Add(24 * time.Hour), Tenants: []string{"lab"}}})
	h.submit(1, 8, time.Hour, func(s *gang.Spec) { s.Checkpoint = nil })
	h.requireWanted(0)
	h.submit(1, 8, time.Hour, func(s *gang.Spec) { s.Tenant = "lab" })
	h.requireWanted(1)
}
