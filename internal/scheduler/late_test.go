package scheduler

import (
	"math"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// blockedWideGang returns two nodes of 8 GPUs. The gang "long" runs on one for an hour, as estimated, and "wide"
// waits for both.
func blockedWideGang(t *testing.T) *harness {
	h := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
	h.submitNodes("honest", "long", 1, time.Hour)
	h.submitNodes("honest", "wide", 2, time.Minute)
	return h
}

// submitNodes submits a tenant's gang of whole nodes, in the tier "low".
func (h *harness) submitNodes(tenant, id string, nodes int, estimate time.Duration) {
	h.t.Helper()
	g := gangNeeding(id, "low", 8*nodes, gang.Need{}, estimate)
	g.Spec.Tenant = tenant
	g.Spec.GPUsPerNode = 8
	h.submit(g)
}

// backfill starts a tenant's gang ahead of "wide", and runs it for the actual duration.
func (h *harness) backfill(tenant, id string, estimate, actual time.Duration) {
	h.t.Helper()
	h.submitNodes(tenant, id, 1, estimate)
	if !h.isRunning(id) {
		h.t.Fatalf("%s of %s, estimated at %s, does not start at %s", id, tenant, estimate, h.now)
	}
	h.advance(actual)
	h.apply(Release{Seat{ID: gang.ID(id), Attempt: 1}})
}

// advance moves the clock forward, and fires the engine's timers on the way.
func (h *harness) advance(d time.Duration) {
	h.t.Helper()
	end := h.now.Add(d)
	for at, ok := h.e.Next(); ok && at.Before(end); at, ok = h.e.Next() {
		h.now = at
		h.apply(Tick{})
	}
	h.now = end
}

func (h *harness) isRunning(id string) bool { return h.e.state.Runs.ByID[gang.ID(id)] != nil }

// A gang is late once backfill has delayed its reserved start for too long. An overrun by a run that predates the
// reservation does not make the gang late, so backfill continues on its GPUs.
func TestLateGang_OverrunOfAnOlderRunAllowsBackfill(t *testing.T) {
	h := blockedWideGang(t)
	h.advance(2 * time.Hour) // "long" is now expected to need another half hour
	h.backfill("true", "brief", 10*time.Minute, 10*time.Minute)
	if pending := h.e.state.Queue.ByID["wide"]; pending.Reservation.From == math.MinInt64 {
		t.Errorf("at %s, the reservation is closed (due at %s), want it open", h.now, pending.Promise.Due)
	}
}

// A gang that backfill has made late gets a closed reservation, and starts when the last of that backfill has ended.
func TestLateGang_ClosesItsReservation(t *testing.T) {
	h := blockedWideGang(t)
	h.advance(59 * time.Minute)
	h.submitNodes("liar", "lie", 1, time.Minute)
	h.advance(time.Minute)
	h.apply(Release{Seat{ID: "long", Attempt: 1}})
	h.backfill("true", "brief", time.Second, time.Second) // "wide" is not late yet
	h.advance(time.Minute)
	h.submitNodes("true", "briefer", 1, time.Millisecond)
	if h.isRunning("briefer") {
		t.Error("the gang briefer backfilled on a closed reservation")
	}
	h.advance(10 * time.Minute)
	h.apply(Release{Seat{ID: "lie", Attempt: 1}})
	if !h.isRunning("wide") {
		t.Error("the wide gang did not start when its GPUs became free")
	}
}

// A late gang's reservation reopens when something else, such as a window, postpones it. That happens in the same
// decision, not in the next one.
func TestLateGang_WindowReopensItsReservation(t *testing.T) {
	h := blockedWideGang(t)
	wide := h.e.state.Queue.ByID["wide"]
	wide.Promise.Since = h.now.Add(-time.Second)               // as if the running gang had backfilled
	wide.Promise.Due = wide.Promise.Due.Add(-90 * time.Minute) // as if backfill had delayed it for that long
	h.apply(Tick{})
	h.submitNodes("honest", "short", 1, time.Second)
	if h.isRunning("short") {
		t.Fatal("the short gang started on a closed reservation")
	}
	h.apply(WindowSet{Window{Name: "w", From: h.now.Add(time.Hour), Until: h.now.Add(3 * time.Hour)}})
	if !h.isRunning("short") {
		t.Error("the short gang did not start after the window postponed the wide gang")
	}
	if out, err := h.e.Apply(Together{}, h.now); err != nil || len(out) > 0 {
		t.Errorf("an empty event returned %+v, %v, want no decisions", out, err)
	}
}

// A late gang keeps its closed reservation even if other gangs have later reservations on the same GPUs.
func TestLateGang_KeepsItsReservationInAGap(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
	h.submitNodes("", "short", 1, time.Hour)
	h.submitNodes("", "long", 1, 3*time.Hour)
	h.submitNodes("", "wide", 2, time.Hour)
	h.submitNodes("", "between", 1, time.Hour)
	pending := h.e.state.Queue.ByID["between"]
	in := func() time.Duration { return pending.Promise.Start.Sub(h.now) }
	if in() != time.Hour {
		t.Fatalf("the reservation starts in %s, want 1h", in())
	}
	pending.Reservation.From = math.MinInt64 // as if it had become late while it was first
	for range 2 {
		h.apply(Tick{})
		if in() != time.Hour || pending.Reservation.From != math.MinInt64 {
			t.Errorf("the reservation starts in %s, want a closed one in 1h: %+v", in(), pending.Reservation)
		}
	}
}
