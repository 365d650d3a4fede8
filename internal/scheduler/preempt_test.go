package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// The times of preemption plans are kept for one minute, even without a rate limit.
func TestPreemption_OldPlanTimesExpire(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"))
	for range 5 {
		h.submit(gangNeeding("victim", "low", 8, gang.Need{}, time.Hour))
		h.submit(gangNeeding("urgent", "high", 8, gang.Need{}, time.Hour))
		h.apply(Release{Seat{ID: "victim", Attempt: 1}})
		h.apply(Release{Seat{ID: "urgent", Attempt: 1}})
		h.advance(time.Hour)
	}
	if n := len(h.e.Snapshot().PlansAt); n != 1 {
		t.Errorf("the snapshot has %d plan times, want 1", n)
	}
}

// A gang cannot preempt on GPUs that another gang has reserved. It preempts once an overrun moves that reservation elsewhere.
func TestPreemption_RetriedAfterAReservationMoves(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
	pinned := func(id string, gpus int, estimate time.Duration) {
		g := gangNeeding(id, "low", gpus, gang.Need{}, estimate)
		g.Spec.Pinned = true
		h.submit(g)
	}
	pinned("half", 4, 30*time.Minute)
	h.submit(gangNeeding("victim", "low", 4, gang.Need{}, 30*time.Minute))
	pinned("full", 8, 2*time.Hour)
	h.submit(gangNeeding("large", "high", 8, gang.Need{}, time.Hour))
	h.submit(gangNeeding("small", "high", 4, gang.Need{}, 24*time.Hour))
	if h.e.state.Queue.ByID["small"].Plan != nil {
		t.Fatal("the small gang preempted on GPUs that the large gang has reserved")
	}
	h.advance(110 * time.Minute) // "full" is now expected to end before "half"
	if h.e.state.Queue.ByID["small"].Plan == nil {
		t.Error("the small gang did not preempt after the large gang's reservation moved")
	}
}

// A start may use up the guarantee that put another gang first. The same decision then searches for victims again, on
// the GPUs that this gang had reserved.
func TestPreemption_RetriedAfterTheOrderChanges(t *testing.T) {
	h := newHarness(t)
	h.e = New(Config{Levels: []string{"leaf"}, Tenants: []Tenant{{Name: "owner", Guaranteed: 8}},
		Tiers: []Tier{{Name: "high", Priority: 2, Preempts: []string{"low"}}, {Name: "low", Priority: 1}}})
	of := func(tenant, id, tier string, gpus int, estimate time.Duration, pinned bool) Submit {
		h.seq++
		g := gangNeeding(id, tier, gpus, gang.Need{}, estimate)
		g.Seq = h.seq
		g.Spec.Tenant = tenant
		g.Spec.Pinned = pinned
		return Submit{g}
	}
	h.apply(Together{NodeSet{benchNode("n-0", "l0")}, NodeSet{benchNode("n-1", "l0")}})
	h.apply(of("", "half", "low", 4, time.Hour, true))
	h.apply(of("", "victim", "low", 4, time.Hour, false))
	h.apply(of("", "most", "low", 5, 9*time.Hour, true))
	h.apply(Together{
		of("owner", "large", "low", 8, time.Hour, false), // reserves n-0 in an hour
		of("owner", "tiny", "low", 2, time.Minute, false),
		of("", "small", "high", 4, 24*time.Hour, false),
	})
	if !h.isRunning("tiny") || h.e.state.Queue.ByID["small"].Plan == nil {
		t.Errorf("got the decisions %+v, want tiny to start and small to preempt", h.decisions)
	}
}
