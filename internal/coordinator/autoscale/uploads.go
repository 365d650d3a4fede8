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
)

// How long a driver plugin may take to report an upload: after a keeper has spooled the output,
// and after a lane was interrupted, whose processes must end first.
const spooledWait, interruptedWait = 3 * time.Second, gang.MaxKillTimeout + 10*time.Second

// OutputSpooled suspends scale-in for a lane whose keeper has reported partial output.
func (a *Autoscaler) OutputSpooled(l *lanes.Lane) { a.expectUpload(l.Node(), spooledWait) }

// LaneInterrupted suspends scale-in for a lane that ends without its keeper's report, and so may leave partial output.
func (a *Autoscaler) LaneInterrupted(l *lanes.Lane) {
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

// holdRetry exceeds the time until a new allocation shows as OtherJobs.
const holdRetry = 5 * time.Minute

// needsHold reports whether the Nomad Autoscaler could select a node whose uploads have failed. Its pool must then keep its size.
func needsHold(o nodes.Observed) bool { return o.UploadsFailing && !o.OtherJobs }

// holdNodes gives such nodes an allocation, so that the rest of their pools can shrink during days of retries.
func (a *Autoscaler) holdNodes(members []capacity.Node) {
	maps.DeleteFunc(a.holds, func(_ string, at time.Time) bool { return a.step.Now().Sub(at) > holdRetry })
	for _, n := range members {
		if n.Uploading && !n.Ineligible && a.holds[n.ID].IsZero() && needsHold(a.nodes.Observe(n.ID)) {
			a.holds[n.ID] = a.step.Now()
			a.step.Note("keeping a node until its failed uploads end", "node", a.nodes.Name(n.ID), "pool", n.Pool)
			a.step.Act(msg.HoldNode{Node: n.ID})
		}
	}
}

// protectInterval leaves gaps between protections, for gangs that need all of a node's memory.
const protectInterval = 6 * time.Minute

// protectPools lets an Autoscaler without guard_socket scale in. Its plugin waits until only released nodes can be selected.
func (a *Autoscaler) protectPools(plans []capacity.PoolPlan) {
	for _, p := range plans {
		if (p.Unselected || len(p.Stuck) > 0) && a.step.Now().Sub(a.protected[p.Name]) > protectInterval {
			a.protected[p.Name] = a.step.Now()
			a.step.Note("emptied nodes have not been removed; protecting the others, for an Autoscaler without guard_socket", "pool", p.Name)
			a.step.Act(msg.ProtectPool{Pool: p.Name, Class: a.nodes.Class(p.Released[0]), Released: p.Released})
		}
	}
}

// uploadConditions names the nodes that scale-in keeps for their failed uploads.
func (a *Autoscaler) uploadConditions() (out []gang.Condition) {
	for _, id := range a.nodes.IDs() {
		if pool := a.PoolOf(id); pool != nil && a.nodes.Observe(id).UploadsFailing {
			out = append(out, gang.Condition{
				Where:   a.nodes.Name(id),
				Problem: fmt.Sprintf("it failed to upload partial output or logs, so pool %s keeps it for up to %.0f hours", pool.Name, gang.UploadRetryPeriod.Hours()),
				Remedy:  "restore its access to the blob store, or give them up by deleting .gangd-partial-output/*.deferred in its alloc_dir",
			})
		}
	}
	return out
}
