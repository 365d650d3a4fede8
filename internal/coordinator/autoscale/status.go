package autoscale

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// announce logs each pool whose wanted size has changed, and wakes the watchers of gangs whose wait has changed.
func (a *Autoscaler) announce(previous, plan capacity.Plan) {
	for i, p := range plan.Pools {
		if i >= len(previous.Pools) || previous.Pools[i].Wanted != p.Wanted {
			a.step.Log("planned pool size", "pool", p.Name, "wanted", p.Wanted, "ready", p.Ready, "reason", p.Reason)
		}
	}
	for _, id := range step.SortedKeys(plan.Waits) {
		if old, current := previous.Waits[id], plan.Waits[id]; old.Pool != current.Pool || old.Ready.IsZero() != current.Ready.IsZero() {
			a.step.Notify(id)
		}
	}
}

// nodesWouldHelp reports whether more nodes could end a wait with this code from the engine.
func nodesWouldHelp(code client.WaitCode) bool {
	return code != client.WaitHeld && code != client.WaitQuota && code != client.WaitVictims && code != client.WaitUploading
}

// IsProvisioningFor reports whether a pending gang is waiting for nodes that have been ordered. If the gang has a
// reservation, those nodes must be expected before the reserved GPUs are free. code is the engine's wait code.
func (a *Autoscaler) IsProvisioningFor(g *gangs.Gang, code client.WaitCode) bool {
	ready := a.Current().Waits[g.ID()].Ready
	if ready.IsZero() || !nodesWouldHelp(code) {
		return false
	}
	reserved, _, _ := a.engine.ExpectedTimes(g.ID(), a.step.Now())
	return reserved.IsZero() || !ready.After(step.Latest(reserved, a.step.Now()))
}

// Explain adds to a pending gang's wait reason which nodes it is waiting for, or why none are ordered.
func (a *Autoscaler) Explain(g *gangs.Gang, reason *ganginfo.WaitReason) {
	wait, needsNodes := a.Current().Waits[g.ID()]
	if !needsNodes || !nodesWouldHelp(reason.Code) {
		return
	}
	reserved := reason.StartsInMillis > 0
	left := wait.Ready.Sub(a.step.Now())
	switch {
	case a.IsProvisioningFor(g, reason.Code):
		*reason = ganginfo.WaitReason{Code: client.WaitProvisioning, Detail: wait.Reason}
		if left <= time.Second { // once a node is late, the planner keeps expecting it within the next second
			reason.Detail += ", but are taking longer than expected"
		} else {
			reason.StartsInMillis = left.Milliseconds()
		}
	case !reserved && reason.Code == client.WaitCapacity: // replace the engine's text, which would blame unavailable nodes
		reason.Detail = fmt.Sprintf("needs %d GPUs, but %s", g.SmallestSize(), wait.Reason)
	default:
		reason.Detail += "; " + wait.Reason
	}
}

// Problems lists the problems of the pools for `gangd doctor`.
func (a *Autoscaler) Problems() []ganginfo.Condition {
	out := slices.Concat(a.Conditions(a.nodes.Name), a.templateConditions(), a.uploadConditions())
	for i, plan := range a.Current().Pools {
		if plan.Overdue == 0 && len(plan.Stuck) == 0 {
			continue
		}
		if node := a.pausingNode(&a.Config().Pools[i]); node != "" {
			out = append(out, ganginfo.Condition{
				Where:   "pool " + plan.Name,
				Problem: fmt.Sprintf("node %s is initializing or draining in Nomad, which by default pauses the Autoscaler for the whole pool", node),
				Remedy:  "set node_filter_ignore_init and node_filter_ignore_drain in the Autoscaler's target plugin",
			})
		}
	}
	return out
}

// templateConditions reports the templates in use whose requirements no node and no pool meets.
func (a *Autoscaler) templateConditions() (out []ganginfo.Condition) {
	if !a.Enabled() || a.templateNodes.NodeCount() > 0 {
		return nil // coordinator.View.Conditions reports this for clusters that have nodes
	}
	for _, template := range a.templates.Names() {
		if len(a.AllowedPools(a.templateNodes.Placement(template).Requirements)) == 0 {
			out = append(out, ganginfo.Condition{
				Where:   "nomad",
				Problem: fmt.Sprintf("no pool can supply nodes that meet the requirements of template %s", template),
				Remedy:  "correct the template, or correct the pools and reload gangd",
			})
		}
	}
	return out
}

// pausingNode returns the name of a node that is initializing or draining, or "". By default, such a node pauses the
// Nomad Autoscaler for its whole pool.
func (a *Autoscaler) pausingNode(pool *capacity.Pool) (node string) {
	for _, id := range a.nodes.IDs() {
		if o := a.nodes.Observe(id); o.Class == pool.NodeClass && !o.Removed && !o.Down && (o.Draining || !o.Ready) {
			return a.nodes.Name(id)
		}
	}
	return ""
}

// MaxGPUs counts the GPUs of the fixed nodes, and of every pool at its maximum.
func (a *Autoscaler) MaxGPUs() (total int) {
	for _, n := range a.engine.Cluster().Nodes() {
		if a.PoolOf(n.ID) == nil {
			total += len(n.GPUs)
		}
	}
	for _, p := range a.Config().Pools {
		total += p.Max * p.GPUs
	}
	return total
}

// AllLeaving reports whether scale-in or a spot notice is removing every live node.
func (a *Autoscaler) AllLeaving() bool {
	if !a.Enabled() || !a.nodes.Listed() {
		return false
	}
	draining := make(map[string]bool)
	for _, d := range a.Current().Drains {
		draining[d.Node] = true
	}
	for _, id := range a.nodes.IDs() {
		o := a.nodes.Observe(id)
		if !o.Reported || o.Down || o.Removed {
			continue
		}
		n := a.engine.Cluster().Node(id)
		empty := n == nil || n.Used() == 0
		// An empty, ineligible node counts as leaving: the Nomad Autoscaler drains a node, which makes it ineligible,
		// and then deletes it.
		if leaving := o.Noticed || empty && (draining[id] || !o.Eligible); !leaving || a.PoolOf(id) == nil {
			return false
		}
	}
	return true
}
