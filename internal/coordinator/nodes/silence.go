package nodes

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Silence is widespread if it affects more than widespreadNodes nodes, and more than widespreadPercent of all nodes.
const (
	widespreadNodes   = 3
	widespreadPercent = 30
)

// SilentSince returns when the host of a lane's GPUs became silent, or the zero time.
func (r *Registry) SilentSince(uuids []string) time.Time {
	if len(r.silent) > 0 && len(uuids) > 0 {
		if h := r.hosts[uuids[0]]; h != nil && h.silent {
			return h.silentSince
		}
	}
	return time.Time{}
}

// WidespreadSilence reports whether so many nodes are silent that a common cause is likely.
// It ignores nodes that are expected to leave, and those that were silent before the given time.
func (r *Registry) WidespreadSilence(since time.Time) bool {
	if !r.listed {
		return true // the size of the cluster is unknown
	}
	silent := 0
	all := 0
	for _, n := range r.nodes {
		if n.removed || !n.view.Eligible || len(n.view.Devices) == 0 {
			continue
		}
		switch h := r.hostOf(n); {
		case h == nil && !n.view.Ready && !r.hasLanes(n):
			continue // the node died before this term
		case h == nil:
			silent++
		case !h.goneAt.IsZero() || !h.shutdownBy.IsZero() || h.silent && h.silentSince.Before(since):
			continue
		case h.silent || r.lostKeeper(n, since):
			silent++
		}
		all++
	}
	return silent > widespreadNodes && 100*silent > widespreadPercent*all
}

// lostKeeper reports whether the keeper of one of the node's open lanes has disconnected since the given time. That
// counts as silence even if the host still sends heartbeats, because an overloaded leader drops streams at random.
func (r *Registry) lostKeeper(n *node, since time.Time) bool {
	for uuid := range n.view.Devices {
		l := r.hooks.Holder(uuid)
		if l != nil && (l.State() == gang.LaneBusy || l.State() == gang.LaneIdle) && !l.Connected() && !l.ConnChanged().Before(since) {
			return true
		}
	}
	return false
}

func (r *Registry) hasLanes(n *node) bool {
	for uuid := range n.view.Devices {
		if l := r.hooks.Holder(uuid); l != nil && l.State() != gang.LaneLost {
			return true
		}
	}
	return false
}

// Decommissioned reports whether a node has left Nomad or gangd's node pool, and no other node has taken over its GPUs.
func (r *Registry) Decommissioned(id string, uuids []string) bool {
	present := func(n *node) bool { return n != nil && !n.removed }
	return r.listed && !present(r.nodes[id]) &&
		!slices.ContainsFunc(uuids, func(u string) bool { return slices.ContainsFunc(r.byGPU[u], present) })
}
