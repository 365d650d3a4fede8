package capacity

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// These tests cover failures that users have reported of other autoscalers.

func TestPlanner_DoesNotReorderANodeThatIsSlowToBecomeReady(t *testing.T) {
	h := newHarness(t, onDemand())
	h.submit(1, 8, time.Hour)
	h.advance(boot)
	h.input.Nodes = []Node{{ID: "on-demand-0", Pool: "on-demand", Phase: NotReady}}
	h.advance(boot)
	h.requireWanted(1)
	h.require(h.plan.Pools[0].Pending == 1 && !h.plan.Pools[0].Failing, "one pending node in a pool that is not failing")
	h.input.Nodes = nil
	h.join(onDemand(), 1)
	h.requireWanted(1)
	h.require(len(h.plan.Joined) == 1, "the node to join")
}

func TestPlanner_FallsBackFromAnExhaustedSpotPoolAndReturns(t *testing.T) {
	h := newHarness(t, onDemand(), spot())
	h.submit(1, 16, time.Hour)
	h.requireWanted(0, 2)
	h.advance(16 * time.Minute)
	h.requireWanted(2, 2)
	h.join(onDemand(), 2)
	h.requireWanted(2, 0)
	h.require(h.plan.Pools[1].CommittedCost == 80, "unfilled orders to stay committed")
	h.join(spot(), 2)
	h.requireWanted(2, 0)
	h.require(h.plan.Pools[1].Reason == "surplus nodes are leaving", "the late nodes to leave as surplus")
	h.submit(1, 32, time.Hour)
	h.requireWanted(2, 4)
}

func TestPlanner_KeepsADrainingNodeThatBecomesBusy(t *testing.T) {
	h := newHarness(t, onDemand())
	h.join(onDemand(), 1)
	h.advance(h.cfg.ScaleDownAfter)
	h.requireWanted(1)
	h.require(len(h.plan.Drains) == 1, "the node to be drained before the wanted count falls")
	h.input.Nodes[0].Occupied = true
	h.advance(time.Hour)
	h.requireWanted(1)
	h.input.Nodes[0].Occupied = false
	h.requireWanted(0)
}

func TestPlanner_CountsUnreadyMachinesTowardTheCostLimit(t *testing.T) {
	h := newHarness(t, onDemand(), spot())
	h.configure(func(c *Config) { c.MaxHourlyCost = 250 })
	id := h.submit(3, 8, 5*time.Hour)
	h.requireWanted(0, 3)
	h.input.Nodes = []Node{{ID: "broken", Pool: "spot", Phase: NotReady, Occupied: true}}
	h.advance(20 * time.Minute)
	h.requireWanted(1, 3)
	h.require(strings.Contains(h.plan.Pools[0].Reason, "max_hourly_cost") && h.plan.Waits[id].Reason != "", "the limit as the reason")
}

func TestPlanner_DoesNotExceedTheMaximumInOneRound(t *testing.T) {
	h := newHarness(t, onDemand())
	id := h.submit(500, 24, time.Hour)
	h.requireWanted(99)
	h.requireWanted(99)
	h.require(strings.Contains(h.plan.Waits[id].Reason, "max = 100"), "the maximum as the reason")
}

func TestPlanner_DoesNotReorderUndersizedNodes(t *testing.T) {
	h := newHarness(t, onDemand())
	h.submit(1, 8, time.Hour, func(s *gang.Spec) { s.GPUMemoryMiB = 60 << 10 })
	h.advance(boot)
	small := onDemand()
	small.GPUMemoryMiB = 40 << 10
	h.join(small, 1)
	h.advance(boot)
	h.remove("on-demand-0")
	h.failOver()
	h.requireWanted(0)
	h.require(h.plan.Pools[0].Mismatch != "", "a mismatch")
	h.advance(shapeExpiry)
	h.require(h.plan.Pools[0].Wanted > 0, "another try, in case the image was fixed")
}

func TestPlanner_LimitsOrdersThatAreNeverFilled(t *testing.T) {
	h := newHarness(t, onDemand())
	h.submit(1, 16, time.Hour)
	h.advance(40 * time.Minute)
	h.requireWanted(2)
	h.advance(20 * time.Hour)
	h.requireWanted(2 + maxProbes)
	h.require(h.plan.Pools[0].Overdue == 2+maxProbes, "all orders to be overdue")
}

func TestPlanner_RemovesANodeThatNeverBecomesReady(t *testing.T) {
	h := newHarness(t, onDemand())
	h.submit(1, 8, time.Hour)
	h.advance(boot)
	h.input.Nodes = []Node{{ID: "broken", Pool: "on-demand", Phase: NotReady}}
	h.advance(2 * boot)
	h.requireWanted(0)
	h.input.Nodes = nil
	h.advance(3 * boot)
	h.requireWanted(1)
}

func TestPlanner_GrowsAnEmptyPoolForAPendingGang(t *testing.T) {
	h := newHarness(t, onDemand())
	h.requireWanted(0)
	id := h.submit(1, 16, time.Minute)
	h.requireWanted(2)
	h.require(h.plan.Waits[id].Ready.Equal(h.input.Now.Add(boot)), "the gang to wait for one boot time")
	h.failOver()
	h.requireWanted(2)
}

func TestPlanner_GrowsDuringALongDrain(t *testing.T) {
	h := newHarness(t, onDemand())
	h.join(onDemand(), 1)
	h.submit(1, 8, 5*time.Hour)
	h.requireWanted(1)
	h.input.Nodes[0].Phase = Leaving
	h.submit(1, 16, time.Hour)
	h.requireWanted(3)
}

func TestPlanner_ReportsAndReusesANodeThatCannotBeDeleted(t *testing.T) {
	h := newHarness(t, onDemand())
	h.join(onDemand(), 1)
	h.advance(time.Hour)
	h.requireWanted(0)
	h.require(slices.Equal(h.plan.Pools[0].Stuck, []string{"on-demand-0"}) && h.plan.Pools[0].CommittedCost == 100, "a stuck node that counts in the committed cost")
	id := h.submit(1, 8, time.Hour)
	h.requireWanted(1)
	h.require(!h.engine.IsPending(id) && h.plan.Pools[0].Pending == 0, "the gang to run on the stuck node")
}
