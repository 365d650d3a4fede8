package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// The times of preemption plans are kept for one minute, even without a rate limit.
func TestPreemption_OldPlanTimesExpire(t *testing.T) {
	b := newHarness(t, benchNode("n-0", "l0"))
	for range 5 {
		b.submit(gangNeeding("victim", "low", 8, gang.Need{}, time.Hour))
		b.submit(gangNeeding("urgent", "high", 8, gang.Need{}, time.Hour))
		b.apply(Release{Seat{ID: "victim", Attempt: 1}})
		b.apply(Release{Seat{ID: "urgent", Attempt: 1}})
		b.advance(time.Hour)
	}
	if n := len(b.e.Snapshot().PlansAt); n != 1 {
		t.Errorf("%d plans are remembered", n)
	}
}

// A gang cannot preempt on GPUs that another gang has reserved. It preempts once an overrun moves that reservation elsewhere.
func TestPreemption_RetriedAfterAReservationMoves(t *testing.T) {
	b := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
	pinned := func(id string, gpus int, estimate time.Duration) {
		g := gangNeeding(id, "low", gpus, gang.Need{}, estimate)
		g.Spec.Pinned = true
		b.submit(g)
	}
	pinned("half", 4, 30*time.Minute)
	b.submit(gangNeeding("victim", "low", 4, gang.Need{}, 30*time.Minute))
	pinned("full", 8, 2*time.Hour)
	b.submit(gangNeeding("large", "high", 8, gang.Need{}, time.Hour))
	b.submit(gangNeeding("small", "high", 4, gang.Need{}, 24*time.Hour))
	if b.e.state.Queue.ByID["small"].Plan != nil {
		t.Fatal("it has the GPUs that the large gang is to have")
	}
	b.advance(110 * time.Minute) // "full" is now expected to end before "half"
	if b.e.state.Queue.ByID["small"].Plan == nil {
		t.Error("the large gang is to have others, and nobody is stopped for the small one")
	}
}

// A start may use up the guarantee that put another gang first. The same decision then searches for victims again, on
// the GPUs that this gang had reserved.
func TestPreemption_RetriedAfterTheOrderChanges(t *testing.T) {
	b := newHarness(t)
	b.e = New(Config{Levels: []string{"leaf"}, Tenants: []Tenant{{Name: "owner", Guaranteed: 8}},
		Tiers: []Tier{{Name: "high", Priority: 2, Preempts: []string{"low"}}, {Name: "low", Priority: 1}}})
	of := func(tenant, id, tier string, gpus int, estimate time.Duration, pinned bool) Submit {
		b.seq++
		g := gangNeeding(id, tier, gpus, gang.Need{}, estimate)
		g.Seq = b.seq
		g.Spec.Tenant = tenant
		g.Spec.Pinned = pinned
		return Submit{g}
	}
	b.apply(Together{NodeSet{benchNode("n-0", "l0")}, NodeSet{benchNode("n-1", "l0")}})
	b.apply(of("", "half", "low", 4, time.Hour, true))
	b.apply(of("", "victim", "low", 4, time.Hour, false))
	b.apply(of("", "most", "low", 5, 9*time.Hour, true))
	b.apply(Together{
		of("owner", "large", "low", 8, time.Hour, false), // reserves n-0 in an hour
		of("owner", "tiny", "low", 2, time.Minute, false),
		of("", "small", "high", 4, 24*time.Hour, false),
	})
	if !b.isRunning("tiny") || b.e.state.Queue.ByID["small"].Plan == nil {
		t.Errorf("it decides %+v", b.out)
	}
}
