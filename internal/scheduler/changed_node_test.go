package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// nodeChanges lists the ways in which a node may have changed when it reports again under the same ID.
var nodeChanges = map[string]func(*cluster.Spec){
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

// constrainedGang returns a gang that cannot run on a node after any of nodeChanges.
func constrainedGang(id, tier string, nodes int) Gang {
	g := gangNeeding(id, tier, 8*nodes, gang.Need{}, time.Minute)
	g.Spec.GPUsPerNode = 8
	g.Spec.GPU = "H100-80GB"
	g.Spec.GPUMemoryMiB = 81559
	g.Spec.Topology.Require = "leaf"
	return g
}

// A plan's GPUs no longer count for its gang once their node stops meeting the gang's requirements.
func TestChangedNode_CancelsThePlan(t *testing.T) {
	for how, change := range nodeChanges {
		h := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
		h.submitNodes("", "a", 1, time.Hour)
		h.submitNodes("", "b", 1, time.Hour)
		h.submit(constrainedGang("urgent", "high", 2)) // preempts both gangs
		n := benchNode("n-1", "l0")
		change(&n)
		h.apply(NodeSet{n})
		h.apply(Release{Seat{ID: "a", Attempt: 1}})
		h.apply(Release{Seat{ID: "b", Attempt: 1}})
		if _, at := h.outcome("urgent"); at != nil {
			t.Errorf("after n-1 returned %s, the gang started on %v, want no start", how, at)
		}
	}
}

// A gang also loses its reservation on a node that no longer meets its requirements, even if the reservation is
// closed to backfill.
func TestChangedNode_MovesTheReservation(t *testing.T) {
	for how, change := range nodeChanges {
		for _, late := range []time.Duration{0, 2 * time.Hour} {
			h := newHarness(t, benchNode("n-2", "l1"), benchNode("n-3", "l1"), benchNode("n-0", "l0"), benchNode("n-1", "l0"))
			h.submitNodes("", "longest", 2, 10*time.Hour)
			h.submitNodes("", "long", 2, time.Hour)
			h.submit(constrainedGang("wide", "low", 2)) // reserves n-0 and n-1 in an hour
			pending := h.e.state.Queue.ByID["wide"]
			pending.Promise.Due = pending.Promise.Due.Add(-late) // as if backfill had delayed it for that long
			h.apply(Tick{})
			n := benchNode("n-1", "l0")
			change(&n)
			h.apply(NodeSet{n})
			if in := pending.Promise.Start.Sub(h.now); in != 10*time.Hour {
				t.Errorf("after n-1 returned %s, the reservation starts in %s on %s and %s, want 10h", how, in, pending.Reservation.Holds[0].Timeline.Node.ID, pending.Reservation.Holds[1].Timeline.Node.ID)
			}
		}
	}
}
