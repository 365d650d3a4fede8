package coordinator

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// holdJobDelay is how long a node must have been uploading before it gets a hold job, so that short uploads need
	// none. See drainGuard.
	holdJobDelay = time.Second
	// holdJobPlacementTime is how long after a lane has closed the node's hold job is expected to be running.
	holdJobPlacementTime = holdJobDelay + 3*time.Second
)

// drainGuard makes a Nomad drain wait for a node's uploads. A drain waits only for allocations, and Nomad places no
// new allocation on a draining node. A node with pending uploads must therefore have an allocation before the drain
// starts:
//
//   - The driver plugin keeps a closed lane's allocation running until the uploads end. If the node is draining, the
//     guard postpones the purge that would stop the allocation.
//   - A node that has uploads and no open lane gets a hold job: a Nomad job that exits when the uploads end. The purge
//     of a closed lane waits until that job is placed, unless a gang may need the lane's GPUs.
//   - A node with a local save (a checkpoint that is still only on its disk) gets the hold job immediately. The save's
//     gang is queued and may need the GPUs, so no closed lane's allocation is kept.
type drainGuard struct {
	step  *step.Step
	nodes *nodes.Registry
	lanes *lanes.Index
	queue *gangs.Queue
	// uploading holds the hosts with pending uploads, keyed by the UUID of each host's first GPU.
	uploading map[string]*uploadingHost
}

type uploadingHost struct {
	uuids      []string
	since      time.Time
	hasHoldJob bool
	// hasSave is true if a local save is among the uploads.
	hasSave bool
}

// handleDriverUp records a host's pending uploads.
func (d *drainGuard) handleDriverUp(in msg.DriverUp) {
	if len(in.UUIDs) == 0 {
		return
	}
	key := in.UUIDs[0]
	if len(in.Uploads) == 0 {
		delete(d.uploading, key)
		return
	}
	if d.uploading[key] == nil {
		d.uploading[key] = &uploadingHost{uuids: in.UUIDs, since: d.step.Now()}
	}
	d.uploading[key].hasSave = slices.ContainsFunc(in.Uploads, func(u msg.PendingUpload) bool { return u.SaveStep > 0 })
}

// holdNodes starts a hold job on each node that needs one.
func (d *drainGuard) holdNodes() {
	for _, key := range step.SortedKeys(d.uploading) {
		h := d.uploading[key]
		if h.hasHoldJob || !d.needsHold(h) {
			continue
		}
		if node, _, _ := d.nodes.Locate(key); d.nodes.Observe(node).Eligible {
			h.hasHoldJob = true
			d.step.AddAction(msg.HoldNode{Node: node})
		}
	}
}

func (d *drainGuard) needsHold(h *uploadingHost) bool {
	if h.hasSave {
		return true
	}
	return d.step.Now().Sub(h.since) >= holdJobDelay && !slices.ContainsFunc(d.lanes.Holding(h.uuids), isOpen)
}

func isOpen(l *lanes.Lane) bool { return l.State() != gang.LaneClosed }

// keepsAllocation reports whether the purge of a closed lane's allocation must be postponed.
func (d *drainGuard) keepsAllocation(l *lanes.Lane) bool {
	if l.DelaysDrain() && !d.step.Deciding() { // its node has yet to report to this leader
		return true
	}
	node := d.nodes.Observe(l.Node())
	if l.Allocation() == "" || !node.Uploading && !node.UploadsFailing {
		return false
	}
	gpusNeeded := l.BlocksAnother() || !d.queue.Empty()
	awaitsHold := !gpusNeeded && d.step.Now().Sub(l.ClosedAt()) < holdJobPlacementTime
	return node.Draining || awaitsHold
}
