package capacity

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

func (h *harness) setState(node int, phase Phase, state cluster.NodeState) {
	s := h.node(h.input.Nodes[node].ID).Spec
	h.input.Nodes[node].Phase = phase
	s.State = state
	s.Schedulable = phase == Ready
	h.apply(scheduler.NodeSet{Node: s})
}

func TestRepair_ReordersOneMissingMachineAndKeepsTheOthers(t *testing.T) {
	h := newHarness(t, onDemand())
	id := h.submit(1, 64*8, 5*time.Hour)
	h.advance(boot)
	h.join(onDemand(), 63)
	h.advance(boot)
	h.requireWanted(65)
	h.join(onDemand(), 1)
	h.require(!h.engine.IsPending(id), "the gang to start")
}

func TestRepair_PartialDeliveryFallsBackAfterOneMoreOrder(t *testing.T) {
	h := newHarness(t, onDemand(), spot())
	h.submit(1, 64*8, 5*time.Hour)
	h.advance(boot)
	h.join(spot(), 63)
	h.advance(25 * time.Minute)
	h.requireWanted(1, 65)
}

func TestRepair_OneLostNodeDoesNotStopGrowth(t *testing.T) {
	pool := onDemand()
	pool.Min = 4
	h := newHarness(t, pool)
	h.join(pool, 4)
	h.round()
	h.remove("on-demand-0")
	h.advance(2 * boot)
	h.submit(10, 8, time.Hour)
	h.requireWanted(11)
}

func TestRepair_RemovesFaultyNodesFromAnIdlePool(t *testing.T) {
	for state, wanted := range map[cluster.NodeState]int{
		client.NodeUnhealthy: 0, client.NodeUnknown: 0, client.NodeSilent: 0, client.NodeIneligible: 2,
	} {
		h := newHarness(t, onDemand())
		h.join(onDemand(), 2)
		h.round()
		h.setState(0, NotReady, state)
		h.setState(1, NotReady, state)
		h.advance(boot)
		h.requireWanted(2)
		h.failOver()
		h.advance(boot)
		h.requireWanted(wanted)
	}
}

func TestRepair_KeepsAFaultyNodeThatRunsAGang(t *testing.T) {
	h := newHarness(t, onDemand())
	h.join(onDemand(), 1)
	h.submit(1, 8, 5*time.Hour)
	h.round()
	h.setState(0, NotReady, client.NodeUnhealthy)
	h.advance(4 * boot)
	h.require(len(h.plan.Drains) == 0, "no drain, which would evict the gang once the node recovers")
}

func TestRepair_OutageDoesNotDrainBelowTheMinimum(t *testing.T) {
	pool := onDemand()
	pool.Min = 2
	h := newHarness(t, pool)
	h.join(pool, 10)
	h.round()
	for i := range 10 {
		h.setState(i, NotReady, client.NodeUnhealthy)
	}
	h.advance(2 * boot)
	if p := h.plan.Pools[0]; p.Wanted != 2 || p.Pending != 0 {
		t.Errorf("want two nodes to stay and no orders, got %+v", p)
	}
}

func TestRepair_ReplacesNodesOnlyForIsolatedLastingFaults(t *testing.T) {
	for name, c := range map[string]struct {
		faulty, replaced int
		recovers         bool
	}{
		"one node":     {faulty: 1, replaced: 1},
		"intermittent": {faulty: 1, recovers: true},
		"outage":       {faulty: 5},
	} {
		pool := onDemand()
		pool.Min = 5
		h := newHarness(t, pool)
		h.join(pool, 5)
		for range 2 {
			h.round()
			for i := range c.faulty {
				h.setState(i, NotReady, client.NodeUnhealthy)
			}
			h.advance(boot)
			if c.recovers {
				h.setState(0, Ready, client.NodeReady)
			}
		}
		h.requireWanted(5)
		if p := h.plan.Pools[0]; p.Draining != c.replaced || p.Pending != c.replaced {
			t.Errorf("%s: want %d replaced, got %+v", name, c.replaced, p)
		}
	}
}

func TestRepair_AbandonsTheOrderIfTheAutoscalerRemovesAReclaimedNode(t *testing.T) {
	h := newHarness(t, spot())
	h.join(spot(), 2)
	h.round()
	h.input.Nodes[0].Phase = Reclaimed
	h.advance(3 * time.Minute)
	h.requireWanted(1)
	h.remove("spot-0") // The provider's group now has the wanted size, and launches no replacement.
	h.advance(removalTimeout)
	h.requireWanted(0)
	h.require(h.plan.Pools[0].CommittedCost == 80, "the replacement to count, in case it does arrive")
}

func TestRepair_AdoptedNodesDoNotReplaceEachOther(t *testing.T) {
	h := newHarness(t, spot())
	h.join(spot(), 3)
	h.input.Nodes[0].Phase = Reclaimed
	h.round()
	if got := h.plan.Pools[0].Wanted; got != 3 {
		t.Errorf("the group has 3 machines, but %d are wanted", got)
	}
}
