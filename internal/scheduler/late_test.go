package scheduler

import (
	"math"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// aTown is two nodes of 8 GPUs: gang "long" of an honest tenant runs on one for an
// hour, and "wide" waits for both.
func aTown(t *testing.T) *bout {
	b := newBout(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
	b.submitOf("honest", "long", 1, time.Hour)
	b.submitOf("honest", "wide", 2, time.Minute)
	return b
}

// submitOf has a tenant's gang of some nodes wait, or start.
func (b *bout) submitOf(tenant, id string, nodes int, estimate time.Duration) {
	b.t.Helper()
	g := needing(id, "low", 8*nodes, gang.Need{}, estimate)
	g.Spec.Tenant = tenant
	g.Spec.GPUsPerNode = 8
	b.submit(g)
}

// runs has a tenant's gang start behind "wide", and run for a time.
func (b *bout) runs(tenant, id string, estimate, really time.Duration) {
	b.t.Helper()
	b.submitOf(tenant, id, 1, estimate)
	if !b.has(id) {
		b.t.Fatalf("%s of %s, estimated at %s, does not start at %s", id, tenant, estimate, b.now)
	}
	b.pass(really)
	b.apply(Release{Seat{ID: gang.ID(id), Attempt: 1}})
}

// pass lets time go by, with all that it alone brings about.
func (b *bout) pass(d time.Duration) {
	b.t.Helper()
	end := b.now.Add(d)
	for at, any := b.e.Next(); any && at.Before(end); at, any = b.e.Next() {
		b.now = at
		b.apply(Tick{})
	}
	b.now = end
}

func (b *bout) has(id string) bool { return b.e.state.Runs.ByID[gang.ID(id)] != nil }

// While a run that was there before overruns, and nobody else does, nothing is
// held: others use what waits for it, as long as they like to say.
func TestNobodyIsLateForWhatWasThereBefore(t *testing.T) {
	b := aTown(t)
	b.pass(2 * time.Hour) // and half an hour more, by its estimate
	b.runs("true", "brief", 10*time.Minute, 10*time.Minute)
	if w := b.e.state.Queue.ByID["wide"]; w.Reservation.From == math.MinInt64 {
		t.Errorf("at %s it is late, and due at %s", b.now, w.Promise.Due)
	}
}

// A gang that others made late has its GPUs held, and starts when the last of them
// has gone.
func TestForAGangThatIsLateGPUsAreHeld(t *testing.T) {
	b := aTown(t)
	b.pass(59 * time.Minute)
	b.submitOf("liar", "lie", 1, time.Minute)
	b.pass(time.Minute)
	b.apply(Release{Seat{ID: "long", Attempt: 1}})
	b.runs("true", "brief", time.Second, time.Second) // it is not late yet
	b.pass(time.Minute)
	b.submitOf("true", "briefer", 1, time.Millisecond)
	if b.has("briefer") {
		t.Error("it is let before a gang that is late")
	}
	b.pass(10 * time.Minute)
	b.apply(Release{Seat{ID: "lie", Attempt: 1}})
	if !b.has("wide") {
		t.Error("it does not start when its GPUs are free")
	}
}

// What is held for a gang that is late is not held any more once something else puts
// it off, such as a window: in the decision that tells it so, not in the next one.
func TestALateGangThatIsPutOffByAWindow(t *testing.T) {
	b := aTown(t)
	wide := b.e.state.Queue.ByID["wide"]
	wide.Promise.Since = b.now.Add(-time.Second)               // as if the running gang had backfilled
	wide.Promise.Due = wide.Promise.Due.Add(-90 * time.Minute) // as if others had put it off for so long
	b.apply(Tick{})
	b.submitOf("honest", "short", 1, time.Second)
	if b.has("short") {
		t.Fatal("it starts on what is held for a gang that is late")
	}
	b.apply(WindowSet{Window{Name: "w", From: b.now.Add(time.Hour), Until: b.now.Add(3 * time.Hour)}})
	if !b.has("short") {
		t.Error("the wide gang is late no more, and what it had is still held")
	}
	if out, err := b.e.Apply(Together{}, b.now); err != nil || len(out) > 0 {
		t.Errorf("with nothing new, it decides %+v, %v", out, err)
	}
}

// A gang that is late keeps to its GPUs also where others have a reservation on them after it.
func TestALateGangInAGap(t *testing.T) {
	b := newBout(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
	b.submitOf("", "short", 1, time.Hour)
	b.submitOf("", "long", 1, 3*time.Hour)
	b.submitOf("", "wide", 2, time.Hour)
	b.submitOf("", "between", 1, time.Hour)
	w := b.e.state.Queue.ByID["between"]
	in := func() time.Duration { return w.Promise.Start.Sub(b.now) }
	if in() != time.Hour {
		t.Fatalf("it should start in %s", in())
	}
	w.Reservation.From = math.MinInt64 // as if it had been late while it was first
	for range 2 {
		b.apply(Tick{})
		if in() != time.Hour || w.Reservation.From != math.MinInt64 {
			t.Errorf("what is held for it is said to be free in %s: %+v", in(), w.Reservation)
		}
	}
}
