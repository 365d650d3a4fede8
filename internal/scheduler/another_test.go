package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// others are the ways in which a node may come back under its ID.
var others = map[string]func(*cluster.Spec){
	"with another model": func(n *cluster.Spec) {
		for i := range n.GPUs {
			n.GPUs[i].Model = "A100-80GB"
		}
	},
	"with less memory": func(n *cluster.Spec) {
		for i := range n.GPUs {
			n.GPUs[i].MemoryMiB /= 2
		}
	},
	"in another leaf": func(n *cluster.Spec) { n.Domains = []string{"l9"} },
}

// picky is a gang that runs on no node that was changed so.
func picky(id, tier string, nodes int) Gang {
	g := needing(id, tier, 8*nodes, gang.Need{}, time.Minute)
	g.Spec.GPUsPerNode = 8
	g.Spec.GPU = "H100-80GB"
	g.Spec.GPUMemoryMiB = 81559
	g.Spec.Topology.Require = "leaf"
	return g
}

// What was held for a gang is no more than any other GPUs once their node is another.
func TestNobodyStartsOnANodeThatIsAnother(t *testing.T) {
	for how, change := range others {
		b := newBout(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
		b.submitOf("", "a", 1, time.Hour)
		b.submitOf("", "b", 1, time.Hour)
		b.submit(picky("urgent", "high", 2)) // both are told to stop
		n := benchNode("n-1", "l0")
		change(&n)
		b.apply(NodeSet{n})
		b.apply(Release{Seat{ID: "a", Attempt: 1}})
		b.apply(Release{Seat{ID: "b", Attempt: 1}})
		if _, at := b.start("urgent"); at != nil {
			t.Errorf("n-1 comes back %s, and it starts on %v", how, at)
		}
	}
}

// Nor does a gang keep a reservation on them, be it late or not.
func TestNobodyHasAClaimToANodeThatIsAnother(t *testing.T) {
	for how, change := range others {
		for _, late := range []time.Duration{0, 2 * time.Hour} {
			b := newBout(t, benchNode("n-2", "l1"), benchNode("n-3", "l1"), benchNode("n-0", "l0"), benchNode("n-1", "l0"))
			b.submitOf("", "longest", 2, 10*time.Hour)
			b.submitOf("", "long", 2, time.Hour)
			b.submit(picky("wide", "low", 2)) // it should have n-0 and n-1 in an hour
			w := b.e.state.Queue.ByID["wide"]
			w.Promise.Due = w.Promise.Due.Add(-late) // as if others had put it off for so long
			b.apply(Tick{})
			n := benchNode("n-1", "l0")
			change(&n)
			b.apply(NodeSet{n})
			if in := w.Promise.Start.Sub(b.now); in != 10*time.Hour {
				t.Errorf("n-1 comes back %s, and it should start in %s on %s and %s", how, in, w.Reservation.Holds[0].Timeline.Node.ID, w.Reservation.Holds[1].Timeline.Node.ID)
			}
		}
	}
}
