package e2e

import (
	"testing"
	"time"
)

// A cluster needs a tenth of a core while idle, and misses heartbeats when it is starved. So
// only three run at once: one that mostly computes, beside two that mostly wait. -parallel
// cannot say that, because it also counts parallel subtests. TestHosts sleeps through its faults,
// and runs beside the first three.
var (
	computeSlots = make(slots, 1)
	waitSlots    = make(slots, 2)
	hostSlots    = make(slots, 1)
)

type slots chan struct{}

// run makes a top-level test parallel, and returns when it has a slot. It comes first in the
// test, so that the slot is released after the cluster is destroyed.
func (s slots) run(t *testing.T) {
	t.Parallel()
	since := time.Now()
	s <- struct{}{}
	t.Attr("queued", time.Since(since).String())
	t.Cleanup(func() { <-s })
}
