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
	b := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
	b.submitOf("honest", "long", 1, time.Hour)
	b.submitOf("honest", "wide", 2, time.Minute)
	return b
}

// submitOf submits a tenant's gang of whole nodes.
func (b *harness) submitOf(tenant, id string, nodes int, estimate time.Duration) {
	b.t.Helper()
	g := gangNeeding(id, "low", 8*nodes, gang.Need{}, estimate)
	g.Spec.Tenant = tenant
	g.Spec.GPUsPerNode = 8
	b.submit(g)
}

// backfill starts a tenant's gang ahead of "wide", and runs it for the actual duration.
func (b *harness) backfill(tenant, id string, estimate, actual time.Duration) {
	b.t.Helper()
	b.submitOf(tenant, id, 1, estimate)
	if !b.isRunning(id) {
		b.t.Fatalf("%s of %s, estimated at %s, does not start at %s", id, tenant, estimate, b.now)
	}
	b.advance(actual)
	b.apply(Release{Seat{ID: gang.ID(id), Attempt: 1}})
}

// advance moves the clock forward, and fires the engine's timers on the way.
func (b *harness) advance(d time.Duration) {
	b.t.Helper()
	end := b.now.Add(d)
	for at, ok := b.e.Next(); ok && at.Before(end); at, ok = b.e.Next() {
		b.now = at
		b.apply(Tick{})
	}
	b.now = end
}

func (b *harness) isRunning(id string) bool { return b.e.state.Runs.ByID[gang.ID(id)] != nil }

// An overrun by a run that predates the reservation does not make the reserving gang late. Backfill continues on its GPUs.
func TestLateGang_OverrunOfAnOlderRunAllowsBackfill(t *testing.T) {
	b := blockedWideGang(t)
	b.advance(2 * time.Hour) // "long" is now expected to need another half hour
	b.backfill("true", "brief", 10*time.Minute, 10*time.Minute)
	if w := b.e.state.Queue.ByID["wide"]; w.Reservation.From == math.MinInt64 {
		t.Errorf("at %s it is late, and due at %s", b.now, w.Promise.Due)
	}
}

// A gang that backfill has made late gets a closed reservation, and starts when the last of that backfill has ended.
func TestLateGang_ClosesItsReservation(t *testing.T) {
	b := blockedWideGang(t)
	b.advance(59 * time.Minute)
	b.submitOf("liar", "lie", 1, time.Minute)
	b.advance(time.Minute)
	b.apply(Release{Seat{ID: "long", Attempt: 1}})
	b.backfill("true", "brief", time.Second, time.Second) // "wide" is not late yet
	b.advance(time.Minute)
	b.submitOf("true", "briefer", 1, time.Millisecond)
	if b.isRunning("briefer") {
		t.Error("it is let before a gang that is late")
	}
	b.advance(10 * time.Minute)
	b.apply(Release{Seat{ID: "lie", Attempt: 1}})
	if !b.isRunning("wide") {
		t.Error("it does not start when its GPUs are free")
	}
}

// A late gang's reservation reopens when something else, such as a window, postpones it. That happens in the same
// decision, not in the next one.
func TestLateGang_WindowReopensItsReservation(t *testing.T) {
	b := blockedWideGang(t)
	wide := b.e.state.Queue.ByID["wide"]
	wide.Promise.Since = b.now.Add(-time.Second)               // as if the running gang had backfilled
	wide.Promise.Due = wide.Promise.Due.Add(-90 * time.Minute) // as if backfill had delayed it for that long
	b.apply(Tick{})
	b.submitOf("honest", "short", 1, time.Second)
	if b.isRunning("short") {
		t.Fatal("it starts on what is held for a gang that is late")
	}
	b.apply(WindowSet{Window{Name: "w", From: b.now.Add(time.Hour), Until: b.now.Add(3 * time.Hour)}})
	if !b.isRunning("short") {
		t.Error("the wide gang is late no more, and what it had is still held")
	}
	if out, err := b.e.Apply(Together{}, b.now); err != nil || len(out) > 0 {
		t.Errorf("with nothing new, it decides %+v, %v", out, err)
	}
}

// A late gang keeps its closed reservation even if other gangs have later reservations on the same GPUs.
func TestLateGang_KeepsItsReservationInAGap(t *testing.T) {
	b := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
	b.submitOf("", "short", 1, time.Hour)
	b.submitOf("", "long", 1, 3*time.Hour)
	b.submitOf("", "wide", 2, time.Hour)
	b.submitOf("", "between", 1, time.Hour)
	w := b.e.state.Queue.ByID["between"]
	in := func() time.Duration { return w.Promise.Start.Sub(b.now) }
	if in() != time.Hour {
		t.Fatalf("it should start in %s", in())
	}
	w.Reservation.From = math.MinInt64 // as if it had become late while it was first
	for range 2 {
		b.apply(Tick{})
		if in() != time.Hour || w.Reservation.From != math.MinInt64 {
			t.Errorf("what is held for it is said to be free in %s: %+v", in(), w.Reservation)
		}
	}
}
