package coordinator

import (
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// The launch timestamps are in order, whether Nomad or the keepers report first.
func TestLaunchTimes_AreInOrder(t *testing.T) {
	for seed := range uint64(30) {
		w := readyWorld(t, seed, 4, 2)
		id := w.submit(simSpec(32, 8))
		w.until(2, "running", func() bool { return w.state(id) == gang.Running })
		at := w.core.gangs.Get(id).Times()
		parts := []int64{at.Decided, at.Dispatched, at.Allocated, at.Admitted, at.Ready, at.Started}
		if !slices.IsSorted(parts) || parts[0] == 0 {
			t.Errorf("seed %d: %+v", seed, at)
		}
	}
}
