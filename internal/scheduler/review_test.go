package scheduler

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
)

func TestReview_DrainingGangLeavesTheFront(t *testing.T) {
	b := newHarness(t, benchNode("n0", "l0"), benchNode("n1", "l0"), benchNode("n2", "l0"), benchNode("n3", "l0"))
	rules := b.e.Rules()
	rules.Reclaim = ReclaimCheckpointable
	b.apply(Reconfigure{rules})
	owned := func(id, tenant, tier string, gpus int, d time.Duration) Gang {
		g := gangNeeding(id, tier, gpus, gang.Need{}, d)
		g.Spec.Tenant = tenant
		g.Spec.GPUsPerNode = min(8, gpus)
		return g
	}
	b.submit(owned("run-0", "c", "high", 8, 20*time.Hour))
	b.submit(owned("run-1", "c", "high", 8, 20*time.Hour))
	b.submit(owned("run-2", "c", "high", 7, 200*time.Hour))
	victim := owned("victim", "c", "high", 8, 100*time.Hour)
	victim.Spec.Checkpoint = &gang.Checkpoint{Every: time.Minute, Cost: 7*time.Minute + 30*time.Second} // a minimum run of an hour
	b.submit(victim)
	b.advance(21 * time.Minute)
	b.submit(owned("draining", "a", "high", 8, time.Hour))
	for i := range contract.ReservationsPerTier {
		b.submit(owned(fmt.Sprint("wide-", i), "b", "high", 16, time.Hour))
	}
	if !b.e.state.Queue.ByID["draining"].Draining {
		t.Fatal("the gang does not wait for the victim's minimum run")
	}

	// Its tenant's start puts the gang behind the wide gangs, in the same decision that reviews it.
	b.advance(4 * time.Minute)
	b.submit(owned("small", "a", "low", 1, time.Minute))
	if b.e.state.Runs.ByID["small"] == nil || b.e.state.Runs.ByID["victim"].Stop != nil {
		t.Error("the small gang should start, and the victim finish its minimum run")
	}
}
