package scheduler

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
)

func TestReview_DrainingGangLeavesTheFront(t *testing.T) {
	h := newHarness(t, benchNode("n0", "l0"), benchNode("n1", "l0"), benchNode("n2", "l0"), benchNode("n3", "l0"))
	rules := h.e.Rules()
	rules.Reclaim = ReclaimCheckpointable
	h.apply(Reconfigure{rules})
	owned := func(id, tenant, tier string, gpus int, d time.Duration) Gang {
		g := gangNeeding(id, tier, gpus, gang.Need{}, d)
		g.Spec.Tenant = tenant
		g.Spec.GPUsPerNode = min(8, gpus)
		return g
	}
	h.submit(owned("run-0", "c", "high", 8, 20*time.Hour))
	h.submit(owned("run-1", "c", "high", 8, 20*time.Hour))
	h.submit(owned("run-2", "c", "high", 7, 200*time.Hour))
	victim := owned("victim", "c", "high", 8, 100*time.Hour)
	victim.Spec.Checkpoint = &gang.Checkpoint{Every: time.Minute, Cost: 7*time.Minute + 30*time.Second} // a minimum run of an hour
	h.submit(victim)
	h.advance(21 * time.Minute)
	h.submit(owned("draining", "a", "high", 8, time.Hour))
	for i := range contract.ReservationsPerTier {
		h.submit(owned(fmt.Sprint("wide-", i), "b", "high", 16, time.Hour))
	}
	if !h.e.state.Queue.ByID["draining"].Draining {
		t.Fatal("the gang does not wait for the victim's minimum run")
	}

	// Starting this small gang raises its tenant's usage, which puts "draining" behind the wide gangs. That happens
	// in the same decision that reviews "draining".
	h.advance(4 * time.Minute)
	h.submit(owned("small", "a", "low", 1, time.Minute))
	if h.e.state.Runs.ByID["small"] == nil || h.e.state.Runs.ByID["victim"].Stop != nil {
		t.Error("the small gang should start, and the victim finish its minimum run")
	}
}
