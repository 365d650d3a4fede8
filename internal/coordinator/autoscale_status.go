package coordinator

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Pools returns the capacity plan. The error wraps gang.ErrNotNow until this leader has one.
func (v View) Pools() (gang.Pools, error) { return v.core.pools.Status() }

// announce logs changed counts, and wakes the watchers of gangs whose wait has changed.
func (a *autoscaler) announce(previous, plan capacity.Plan) {
	for i, p := range plan.Pools {
		if i >= len(previous.Pools) || previous.Pools[i].Wanted != p.Wanted {
			a.env.note("planned pool size", "pool", p.Name, "wanted", p.Wanted, "ready", p.Ready, "reason", p.Reason)
		}
	}
	for _, id := range sortedIDs(plan.Waits) {
		if old, now := previous.Waits[id], plan.Waits[id]; old.Pool != now.Pool || old.Ready.IsZero() != now.Ready.IsZero() {
			a.env.act(Changed{id})
		}
	}
}

// explain says which nodes a pending gang waits for, or why none are ordered.
func (a *autoscaler) explain(g *entry, reason *gang.WaitReason) {
	wait, needsNodes := a.Current().Waits[g.rec.ID]
	if !needsNodes {
		return
	}
	switch reason.Code {
	case gang.CodeHeld, gang.CodeQuota, gang.CodeVictims: // more nodes are not what it needs
		return
	}
	ordered, reserved, left := !wait.Ready.IsZero(), reason.StartsInMillis > 0, wait.Ready.Sub(a.env.now)
	switch {
	case ordered && (!reserved || left.Milliseconds() <= reason.StartsInMillis):
		*reason = gang.WaitReason{Code: gang.CodeProvisioning, Detail: wait.Reason}
		if a.expectedStart(g.rec.ID).IsZero() {
			reason.Detail += ", but are taking longer than expected"
		} else {
			reason.StartsInMillis = left.Milliseconds()
		}
	case !reserved && reason.Code == gang.CodeCapacity: // the engine would blame unavailable nodes
		reason.Detail = fmt.Sprintf("needs %d GPUs, but %s", g.smallestSize(), wait.Reason)
	default:
		reason.Detail += "; " + wait.Reason
	}
}

// expectedStart is when a gang's nodes should be ready, or zero once they are late. The
// planner always expects a late node within a second.
func (a *autoscaler) expectedStart(id gang.ID) time.Time {
	if ready := a.Current().Waits[id].Ready; ready.Sub(a.env.now) > time.Second {
		return ready
	}
	return time.Time{}
}

// explainAhead gives the gangs ahead of another the codes that their own statuses show.
func (v View) explainAhead(out *gang.Outlook, reasons *scheduler.Explainer) {
	for i, ahead := range out.Ahead {
		if _, needsNodes := v.core.pools.Current().Waits[ahead.ID]; needsNodes {
			out.Ahead[i].Code = v.describe(v.core.gangs.get(ahead.ID), false, reasons).Code
		}
	}
}

// conditions lists the problems of the pools for `gangd doctor`.
func (a *autoscaler) conditions() []gang.Condition {
	out := append(a.Conditions(a.nodes.Name), a.templateConditions()...)
	for i, plan := range a.Current().Pools {
		if plan.Overdue == 0 && len(plan.Stuck) == 0 {
			continue
		}
		if node := a.pausedBy(&a.Config().Pools[i]); node != "" {
			out = append(out, gang.Condition{
				Where:   "pool " + plan.Name,
				Problem: fmt.Sprintf("node %s is initializing or draining in Nomad, which by default pauses the Autoscaler for the whole pool", node),
				Remedy:  "set node_filter_ignore_init and node_filter_ignore_drain in the Autoscaler's target plugin",
			})
		}
	}
	return out
}

// templateConditions reports templates in use that allow neither a node nor a pool.
func (a *autoscaler) templateConditions() (out []gang.Condition) {
	if !a.Enabled() || len(a.env.templateNodes.nodes) > 0 {
		return nil // constraintConditions covers clusters with nodes
	}
	for _, template := range sortedIDs(a.gangs.templates) {
		if len(a.allowedPools(a.env.templateNodes.placements[template].Requirements)) == 0 {
			out = append(out, gang.Condition{
				Where:   "nomad",
				Problem: fmt.Sprintf("no pool can supply nodes that meet the requirements of template %s", template),
				Remedy:  "correct the template, or correct the pools and reload gangd",
			})
		}
	}
	return out
}

func (a *autoscaler) pausedBy(pool *capacity.Pool) (node string) {
	for _, id := range a.nodes.IDs() {
		if o := a.nodes.Observe(id); o.Class == pool.NodeClass && !o.Removed && !o.Down && (o.Draining || !o.Ready) {
			return a.nodes.Name(id)
		}
	}
	return ""
}

// maxGPUs counts the GPUs of the fixed nodes, and of every pool at its maximum.
func (a *autoscaler) maxGPUs() (total int) {
	for _, n := range a.env.engine.Cluster().Nodes() {
		if a.poolOf(n.ID) == nil {
			total += len(n.GPUs)
		}
	}
	for _, p := range a.Config().Pools {
		total += p.Max * p.GPUs
	}
	return total
}
