package e2e

import (
	"sync"
	"testing"
	"time"
)

// A cluster needs a tenth of a core while idle, and misses heartbeats when it is starved. So
// only three run at once: one that mostly computes, beside two that mostly wait. -parallel
// cannot say that, because it also counts parallel subtests. TestHosts sleeps through its faults,
// and runs beside the first three. When only computing tests are left, two of them run at once.
var (
	computeSlots = make(slots, 1)
	waitSlots    = make(slots, 2)
	hostSlots    = make(slots, 1)
)

// waitingTests counts the unfinished tests that do not use computeSlots. All have been added before any
// test returns from t.Parallel.
var waitingTests sync.WaitGroup

// spareSlot is the second compute slot.
var spareSlot = make(slots, 1)

type slots chan struct{}

// run makes a top-level test parallel, and returns when it has a slot. It comes first in the
// test, so that the slot is released after the cluster is destroyed.
func (s slots) run(t *testing.T) {
	if s != computeSlots {
		waitingTests.Add(1)
		t.Cleanup(waitingTests.Done)
	}
	t.Parallel()
	since := time.Now()
	s = s.acquire()
	t.Attr("queued", time.Since(since).String())
	t.Cleanup(func() { <-s })
}

// acquire returns the slots of which it has taken one.
func (s slots) acquire() slots {
	othersEnded := make(chan struct{})
	if s == computeSlots {
		go func() {
			waitingTests.Wait()
			close(othersEnded)
		}()
	}
	var spare slots
	for {
		select {
		case s <- struct{}{}:
			return s
		case spare <- struct{}{}:
			return spare
		case <-othersEnded:
			spare, othersEnded = spareSlot, nil
		}
	}
}
