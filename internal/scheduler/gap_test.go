package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// A gang may have some GPUs in a gap, and others that nobody has a claim to: of those
// that it could have it takes the ones that become free last.
func TestSlotsOfANode(t *testing.T) {
	b := newBout(t, benchNode("n-0", "l0"))
	bay := b.e.bays[0]
	hold := func(from, until int64, gpus ...int) {
		c := &claim{owner: &waiter{}, from: from, until: until, at: []hold{{bay, cluster.MaskOf(gpus)}}}
		b.e.addClaim(c)
	}
	for g := range 8 {
		bay.until[g] = int64(g) // GPU 0 is free at 0, GPU 7 at 7
	}
	hold(20, 30, 0, 1, 2, 3)
	hold(40, 50, 0, 1)
	for _, c := range []struct {
		k     int
		takes time.Duration
		want  []span
	}{
		{1, 10, []span{{0, never}}},
		{5, 10, []span{{4, 10}, {30, never}}},
		{7, 10, []span{{6, 10}, {30, 30}, {50, never}}},
		{8, 14, []span{{50, never}}},
	} {
		got := bay.slots(c.k, c.takes)
		if len(got) != len(c.want) {
			t.Errorf("%d GPUs for %d: %v, want %v", c.k, c.takes, got, c.want)
			continue
		}
		for i := range got {
			if got[i] != c.want[i] {
				t.Errorf("%d GPUs for %d: %v, want %v", c.k, c.takes, got, c.want)
			}
		}
	}
	if got := bay.last(2, 8, 10).Indexes(); len(got) != 2 || got[0] != 6 || got[1] != 7 {
		t.Errorf("of a node whose GPUs become free one after another a gang takes %v", got)
	}
}
