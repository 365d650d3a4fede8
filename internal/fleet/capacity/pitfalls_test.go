package capacity

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// These tests cover failures that users have reported of other autoscalers.

func TestNodeWithLateGPUsIsNotOrderedAgain(t *testing.T) {
	r := newHarness(t, onDemand())
	r.submit(1, 8, time.Hour)
	r.advance(boot)
	r.in.Nodes = []Node{{ID: "on-demand-0", Pool: "on-demand", Phase: NotReady}}
	r.advance(boot)
	r.wants(1)
	r.expect(r.plan.Pools[0].Pending == 1 && !r.plan.Pools[0].Failing, "one node on its way")
	r.in.Nodes = nil
	r.join(onDemand(), 1)
	r.wants(1)
	r.expect(len(r.plan.Joined) == 1, "the node to join")
}

func TestExhaustedSpotFallsBackAndReturns(t *testing.T) {
	r := newHarness(t, onDemand(), spot())
	r.submit(1, 16, time.Hour)
	r.wants(0, 2)
	r.advance(16 * time.Minute)
	r.wants(2, 2)
	r.join(onDemand(), 2)
	r.wants(2, 0)
	r.expect(r.plan.Pools[1].CommittedCost == 80, "unfilled orders to stay committed")
	r.join(spot(), 2)
	r.wants(2, 0)
	r.expect(r.plan.Pools[1].Reason == "surplus nodes are leaving", "the late nodes to leave as surplus")
	r.submit(1, 32, time.Hour)
	r.wants(2, 4)
}

func TestNewlyBusyNodeIsNotRemoved(t *testing.T) {
	r := newHarness(t, onDemand())
	r.join(onDemand(), 1)
	r.advance(r.cfg.ScaleDownAfter)
	r.wants(1)
	r.expect(len(r.plan.Drains) == 1, "placement to stop before the count falls")
	r.in.Nodes[0].Occupied = true
	r.advance(time.Hour)
	r.wants(1)
	r.in.Nodes[0].Occupied = false
	r.wants(0)
}

func TestUnreadyMachinesCountTowardsTheCostLimit(t *testing.T) {
	r := newHarness(t, onDemand(), spot())
	r.configure(func(c *Config) { c.MaxHourlyCost = 250 })
	id := r.submit(3, 8, 5*time.Hour)
	r.wants(0, 3)
	r.in.Nodes = []Node{{ID: "broken", Pool: "spot", Phase: NotReady, Occupied: true}}
	r.advance(20 * time.Minute)
	r.wants(1, 3)
	r.expect(strings.Contains(r.plan.Pools[0].Reason, "max_hourly_cost") && r.plan.Waits[id].Reason != "", "the limit as the reason")
}

func TestOneRoundDoesNotOvershootTheMaximum(t *testing.T) {
	r := newHarness(t, onDemand())
	id := r.submit(500, 24, time.Hour)
	r.wants(99)
	r.wants(99)
	r.expect(strings.Contains(r.plan.Waits[id].Reason, "max = 100"), "the maximum as the reason")
}

func TestUndersizedNodesAreNotOrderedAgain(t *testing.T) {
	r := newHarness(t, onDemand())
	r.submit(1, 8, time.Hour, func(s *gang.Spec) { s.GPUMemoryMiB = 60 << 10 })
	r.advance(boot)
	small := onDemand()
	small.GPUMemoryMiB = 40 << 10
	r.join(small, 1)
	r.advance(boot)
	r.remove("on-demand-0")
	r.failOver()
	r.wants(0)
	r.expect(r.plan.Pools[0].Mismatch != "", "a mismatch")
	r.advance(shapeExpiry)
	r.expect(r.plan.Pools[0].Wanted > 0, "another try, in case the image was fixed")
}

func TestMachinesThatNeverJoinDoNotAccumulate(t *testing.T) {
	r := newHarness(t, onDemand())
	r.submit(1, 16, time.Hour)
	r.advance(40 * time.Minute)
	r.wants(2)
	r.advance(20 * time.Hour)
	r.wants(2 + maxProbes)
	r.expect(r.plan.Pools[0].Overdue == 2+maxProbes, "all orders to be overdue")
}

func TestNodeThatNeverBecomesReadyIsRemoved(t *testing.T) {
	r := newHarness(t, onDemand())
	r.submit(1, 8, time.Hour)
	r.advance(boot)
	r.in.Nodes = []Node{{ID: "broken", Pool: "on-demand", Phase: NotReady}}
	r.advance(2 * boot)
	r.wants(0)
	r.in.Nodes = nil
	r.advance(3 * boot)
	r.wants(1)
}

func TestEmptyPoolGrowsFromTheQueue(t *testing.T) {
	r := newHarness(t, onDemand())
	r.wants(0)
	id := r.submit(1, 16, time.Minute)
	r.wants(2)
	r.expect(r.plan.Waits[id].Ready.Equal(r.in.Now.Add(boot)), "the gang to wait one boot")
	r.failOver()
	r.wants(2)
}

func TestLongDrainDoesNotBlockGrowth(t *testing.T) {
	r := newHarness(t, onDemand())
	r.join(onDemand(), 1)
	r.submit(1, 8, 5*time.Hour)
	r.wants(1)
	r.in.Nodes[0].Phase = Leaving
	r.submit(1, 16, time.Hour)
	r.wants(3)
}

func TestNodeThatCannotBeDeletedIsReportedAndReused(t *testing.T) {
	r := newHarness(t, onDemand())
	r.join(onDemand(), 1)
	r.advance(time.Hour)
	r.wants(0)
	r.expect(slices.Equal(r.plan.Pools[0].Stuck, []string{"on-demand-0"}) && r.plan.Pools[0].CommittedCost == 100, "a stuck node that still costs")
	id := r.submit(1, 8, time.Hour)
	r.wants(1)
	r.expect(!r.engine.IsPending(id) && r.plan.Pools[0].Pending == 0, "the gang to run on it")
}
