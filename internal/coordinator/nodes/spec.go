package nodes

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Refresh recomputes the descriptions of the nodes that have these GPUs, and reports the changes to the engine.
func (r *Registry) Refresh(uuids []string) {
	found := make(map[string]*node)
	for _, u := range uuids {
		for _, n := range r.byGPU[u] {
			found[n.view.ID] = n
		}
	}
	for _, id := range sortedKeys(found) {
		r.publish(found[id])
	}
}

// publish reports a node's description to the engine, if the description has changed.
func (r *Registry) publish(n *node) {
	spec := r.compose(n)
	if reflect.DeepEqual(spec, n.published) {
		return
	}
	n.published = spec
	r.hooks.Changed(spec)
}

// compose merges Nomad's view of a node and its host's reports into one description.
func (r *Registry) compose(n *node) cluster.Spec {
	spec := cluster.Spec{ID: n.view.ID, Name: n.view.Name, Domains: n.view.Domains, Draining: n.view.Draining,
		Capacity: n.view.Capacity, CoreMHz: n.view.CoreMHz, Foreign: n.view.Foreign}
	spec.GPUs = slices.Grow(spec.GPUs, len(n.uuids))
	h := r.hostOf(n)
	if h != nil && len(h.gpus) > 0 {
		for _, g := range h.gpus {
			spec.GPUs = append(spec.GPUs, r.describeGPU(n, g))
		}
	} else { // use Nomad's list until the device plugin reports again, which may take minutes
		for _, u := range n.uuids {
			spec.GPUs = append(spec.GPUs, r.describeGPU(n, n.view.Devices[u]))
		}
		slices.SortStableFunc(spec.GPUs, func(a, b cluster.GPU) int { return cmp.Compare(a.Index, b.Index) }) // the order in which the plugin reports them
	}
	if h != nil {
		spec.Spot = h.spot
		spec.GoneAt = h.goneAt
	}
	spec.State, spec.Why = r.state(n, h)
	spec.Schedulable = spec.State == client.NodeReady
	spec.Late = !r.failoverGraceOver && spec.State == client.NodeUnknown && (h == nil || !h.driverConnected)
	if r.hooks.Amend != nil {
		r.hooks.Amend(n.view.Class, &spec)
	}
	return spec
}

// describeGPU returns a GPU as the engine should see it. The GPU is healthy only if both its host and Nomad report it
// as healthy, because Nomad places no lane on a GPU that it considers unhealthy. Nomad's view lags by 5 to 10 s. That
// is nodeUpdateRetryIntv in client/client.go of Nomad 1.6, plus up to the same amount of random jitter.
func (r *Registry) describeGPU(n *node, g GPU) cluster.GPU {
	out := cluster.GPU{UUID: g.UUID, Index: g.Index, Model: g.Model + n.view.Devices[g.UUID].Variant, MemoryMiB: g.MemoryMiB, Island: g.Island, NUMA: g.NUMA, Healthy: g.Healthy, Reason: g.Reason, Faults: r.faults.count(g.UUID)}
	if why, ok := r.hooks.Quarantined(g.UUID); ok {
		out.Healthy = false
		out.Reason = "quarantined: " + why
	}
	if !out.Healthy {
		return out
	}
	if device, listed := n.view.Devices[g.UUID]; !listed {
		out.Healthy = false
		out.Reason = "not yet fingerprinted by Nomad"
	} else if !device.Healthy {
		out.Healthy = false
		out.Reason = "recovered; waiting up to 10s for the Nomad client to report it healthy"
	} else if job := n.view.HeldBy[g.UUID]; job != "" {
		out.Healthy = false
		out.Reason = "held by Nomad job " + job
		out.Job = job
	} else if by := r.heldElsewhere(n, g.UUID); by != "" {
		out.Healthy = false
		out.Reason = by
	} else if use := r.foreignUse(g); use != "" {
		out.Healthy = false
		out.Reason = use
	} else if why, ok := r.hooks.Unchecked(g.UUID); ok { // this comes last, because a check starts only if nothing else is wrong with the GPU
		out.Healthy = false
		out.Reason = why
	}
	return out
}

// state returns the state of a node, and why it takes no new members. why is empty if the node is ready.
func (r *Registry) state(n *node, h *host) (state cluster.NodeState, why string) {
	failed, exclusion := r.hooks.Excluded(n.view.ID)
	backoff := r.hooks.BackedOff(n.view.ID)
	switch {
	case n.removed:
		return client.NodeDown, "removed from Nomad"
	case n.view.Down:
		return client.NodeDown, "down in Nomad"
	case !n.view.Ready:
		return client.NodeDown, "not ready in Nomad"
	case n.view.Draining:
		return client.NodeDraining, "draining in Nomad"
	case !n.view.Eligible:
		return client.NodeIneligible, "marked ineligible in Nomad"
	case h == nil:
		return client.NodeUnknown, "no gangd plugin has connected to the current leader; check the node's network and the Nomad client's logs"
	case h.silent:
		return client.NodeSilent, "suspect: no heartbeat from its plugins or keepers"
	case !h.goneAt.IsZero():
		return client.NodeLeaving, fmt.Sprintf("spot termination at %s: %s", h.goneAt.UTC().Format("15:04:05 UTC"), h.notice)
	case !h.shutdownBy.IsZero():
		return client.NodeDraining, "the host is shutting down"
	case !h.driverConnected:
		return client.NodeUnknown, "driver plugin is not connected; check the Nomad client's logs"
	case h.tooOld:
		return client.NodeUnhealthy, "its gangd-driver is older than release " + gang.MinNodeRelease
	case h.diskPressure != "":
		return client.NodeUnhealthy, h.diskPressure
	case h.problem != "":
		return client.NodeUnhealthy, h.problem
	case failed != "":
		return client.NodeUnhealthy, exclusion
	case h.inventory == inventoryOverdue:
		return client.NodeUnknown, "device plugin has not reported any GPUs; check the Nomad client's logs"
	case backoff != "":
		return client.NodeFull, backoff
	}
	return client.NodeReady, ""
}

// heldElsewhere returns why a node may not use a GPU that it lists, or "". The GPU may be held by a lost lane, or by
// a lane that was opened under the node's previous ID. A newer node may also list it.
func (r *Registry) heldElsewhere(n *node, uuid string) string {
	if l := r.hooks.Holder(uuid); l != nil && l.State() == gang.LaneLost {
		return fmt.Sprintf("held by lost lane %s until its processes are known to be gone", l.ID())
	} else if l != nil && l.Node() != n.view.ID {
		return fmt.Sprintf("held by lane %s under the previous node ID %s", l.ID(), l.Node())
	}
	for _, o := range r.byGPU[uuid] {
		if o != n && !o.removed && o.supersedes(n) {
			return fmt.Sprintf("more recently reported by node %s", o.view.ID)
		}
	}
	return ""
}

// supersedes reports whether n, rather than other, owns a GPU that both nodes list.
func (n *node) supersedes(other *node) bool {
	if n.view.Ready != other.view.Ready {
		return n.view.Ready
	}
	return n.updateSeq > other.updateSeq
}
