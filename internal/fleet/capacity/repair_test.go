package capacity

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

func (r *harness) setState(node int, phase Phase, state cluster.NodeState) {
	s := r.node(r.in.Nodes[node].ID).Spec
	r.in.Nodes[node].Phase = phase
	s.State = state
	s.Schedulable = phase == Ready
	r.apply(scheduler.NodeSet{Node: s})
}

func TestOneMissingMachineDoesNotLoseAGangsOtherNodes(t *testing.T) {
	r := newHarness(t, onDemand())
	id := r.submit(1, 64*8, 5*time.Hour)
	r.advance(boot)
	r.join(onDemand(), 63)
	r.advance(boot)
	r.wants(65)
	r.join(onDemand(), 1)
	r.expect(!r.engine.IsPending(id), "the gang to start")
}

func TestPartialDeliveryFallsBackAfterOneMoreOrder(t *testing.T) {
	r := newHarness(t, onDemand(), spot())
	r.submit(1, 64*8, 5*time.Hour)
	r.advance(boot)
	r.join(spot(), 63)
	r.advance(25 * time.Minute)
	r.wants(1, 65)
}

func TestOneDeadClientDoesNotStopGrowth(t *testing.T) {
	pool := onDemand()
	pool.Min = 4
	r := newHarness(t, pool)
	r.join(pool, 4)
	r.round()
	r.remove("on-demand-0")
	r.advance(2 * boot)
	r.submit(10, 8, time.Hour)
	r.wants(11)
}

func TestFaultyNodesLeaveAnIdlePool(t *testing.T) {
	for state, wanted := range map[cluster.NodeState]int{
		client.NodeUnhealthy: 0, client.NodeUnknown: 0, client.NodeSilent: 0, client.NodeIneligible: 2,
	} {
		r := newHarness(t, onDemand())
		r.join(onDemand(), 2)
		r.round()
		r.setState(0, NotReady, state)
		r.setState(1, NotReady, state)
		r.advance(boot)
		r.wants(2)
		r.failOver()
		r.advance(boot)
		r.wants(wanted)
	}
}

func TestFaultyNodeStaysWhileItRunsAGang(t *testing.T) {
	r := newHarness(t, onDemand())
	r.join(onDemand(), 1)
	r.submit(1, 8, 5*time.Hour)
	r.round()
	r.setState(0, NotReady, client.NodeUnhealthy)
	r.advance(4 * boot)
	r.expect(len(r.plan.Drains) == 0, "no drain, which would evict the gang once the node recovers")
}

func TestOutageDoesNotDrainBelowTheMinimum(t *testing.T) {
	pool := onDemand()
	pool.Min = 2
	r := newHarness(t, pool)
	r.join(pool, 10)
	r.round()
	for i := range 10 {
		r.setState(i, NotReady, client.NodeUnhealthy)
	}
	r.advance(2 * boot)
	if p := r.plan.Pools[0]; p.Wanted != 2 || p.Pending != 0 {
		t.Errorf("want two nodes to stay and no orders, got %+v", p)
	}
}

func TestOnlyIsolatedLastingFaultsAreReplaced(t *testing.T) {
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
		r := newHarness(t, pool)
		r.join(pool, 5)
		for range 2 {
			r.round()
			for i := range c.faulty {
				r.setState(i, NotReady, client.NodeUnhealthy)
			}
			r.advance(boot)
			if c.recovers {
				r.setState(0, Ready, client.NodeReady)
			}
		}
		r.wants(5)
		if p := r.plan.Pools[0]; p.Draining != c.replaced || p.Pending != c.replaced {
			t.Errorf("%s: want %d replaced, got %+v", name, c.replaced, p)
		}
	}
}

func TestAutoscalerRemovesAReclaimedNodeInsteadOfTheEmptiedOne(t *testing.T) {
	r := newHarness(t, spot())
	r.join(spot(), 2)
	r.round()
	r.in.Nodes[0].Phase = Reclaimed
	r.advance(3 * time.Minute)
	r.wants(1)
	r.remove("spot-0") // the group now has the wanted size, and launches no replacement
	r.advance(removalTimeout)
	r.wants(0)
	r.expect(r.plan.Pools[0].CommittedCost == 80, "the replacement to count, in case it does arrive")
}

func TestAdoptedNodesDoNotReplaceEachOther(t *testing.T) {
	r := newHarness(t, spot())
	r.join(spot(), 3)
	r.in.Nodes[0].Phase = Reclaimed
	r.round()
	if got := r.plan.Pools[0].Wanted; got != 3 {
		t.Errorf("the group has 3 machines, but %d are wanted", got)
	}
}
