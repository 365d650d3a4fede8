package autoscale

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// These limit how long a driver plugin may take to report an upload. spooledWait applies after a keeper has spooled
// the output. interruptedWait applies after a lane was interrupted, and is longer because the lane's processes must
// exit first.
const spooledWait, interruptedWait = 3 * time.Second, gang.MaxKillTimeout + 10*time.Second

// HandleOutputSpooled suspends the scale-in of a lane's node, because the keeper has spooled files there.
func (a *Autoscaler) HandleOutputSpooled(l *lanes.Lane) { a.expectUpload(l.Node(), spooledWait) }

// HandleLaneInterrupted suspends the scale-in of a lane's node, because a lane that ends without its keeper's report may
// leave files there.
func (a *Autoscaler) HandleLaneInterrupted(l *lanes.Lane) {
	if g := a.gangs.Get(l.Gang()); g != nil && g.Spec().Video == "" && l.Allocation() != "" && l.State() != gang.LaneClosed {
		a.expectUpload(l.Node(), interruptedWait)
	}
}

func (a *Autoscaler) expectUpload(node string, within time.Duration) {
	a.nodes.ExpectUpload(node, within)
	shrinks := func(p capacity.PoolPlan) bool { return p.Wanted < p.Ready+p.Pending+p.Draining+p.Unavailable }
	if a.PoolOf(node) != nil && slices.ContainsFunc(a.Current().Pools, shrinks) {
		a.nextPlan = a.step.Now()
	}
}

// holdRetry is how long to wait before HoldNode is repeated. It is longer than a new allocation takes to appear in OtherJobs.
const holdRetry = 5 * time.Minute

// needsHold reports whether the Nomad Autoscaler could remove a node whose uploads have failed, because the node
// looks empty. Until the node has a hold job, its pool must keep its size.
func needsHold(o nodes.Observed) bool { return o.UploadsFailing && !o.OtherJobs }

// holdNodes starts a hold job on each node for which needsHold is true, so that the rest of its pool can shrink
// during days of upload retries.
func (a *Autoscaler) holdNodes(poolNodes []capacity.Node) {
	maps.DeleteFunc(a.holdSentAt, func(_ string, at time.Time) bool { return a.step.Now().Sub(at) > holdRetry })
	for _, n := range poolNodes {
		if n.Uploading && !n.Ineligible && a.holdSentAt[n.ID].IsZero() && needsHold(a.nodes.Observe(n.ID)) {
			a.holdSentAt[n.ID] = a.step.Now()
			a.step.Log("keeping a node until its failed uploads end", "node", a.nodes.Name(n.ID), "pool", n.Pool)
			a.step.AddAction(msg.HoldNode{Node: n.ID})
		}
	}
}

// uploadConditions names the nodes that scale-in keeps for their failed uploads.
func (a *Autoscaler) uploadConditions() (out []ganginfo.Condition) {
	for _, id := range a.nodes.IDs() {
		if pool := a.PoolOf(id); pool != nil && a.nodes.Observe(id).UploadsFailing {
			out = append(out, ganginfo.Condition{
				Where:   a.nodes.Name(id),
				Problem: fmt.Sprintf("it failed to upload gangs' files or logs, so pool %s keeps it for up to %.0f hours", pool.Name, gang.UploadRetryPeriod.Hours()),
				Remedy:  "restore its access to the blob store, or give them up by deleting .gangd-partial-output/*.deferred in its alloc_dir",
			})
		}
	}
	return out
}
