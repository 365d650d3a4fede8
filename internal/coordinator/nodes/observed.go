package nodes

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Observed is a node as Nomad and its plugins report it, without the changes of Hooks.Amend.
type Observed struct {
	View
	State cluster.NodeState
	// Removed is true if the node is no longer in Nomad.
	Removed bool
	// Superseded is true if a newer node has its GPUs. Reports from the host's plugins then belong to that node.
	Superseded bool
	// Reported is true if the node's plugins have ever reported to this leader.
	Reported bool
	// Connected is true while the node's driver plugin has a stream. Silent is true while its heartbeats are missing.
	// Noticed is true after a spot termination notice.
	Connected, Silent, Noticed bool
	// Uploading is true while the node may have partial output left to upload, unless it is silent.
	Uploading bool
	// UploadsFailing is true while the node retries a failed upload, even if it has since become silent.
	UploadsFailing bool
}

// IDs returns the sorted IDs of all nodes.
func (r *Registry) IDs() []string { return sortedKeys(r.nodes) }

// Class returns a node's Nomad node class, or "".
func (r *Registry) Class(id string) string {
	if n := r.nodes[id]; n != nil {
		return n.view.Class
	}
	return ""
}

// Observe describes a node. An unknown node counts as removed.
func (r *Registry) Observe(id string) Observed {
	n := r.nodes[id]
	if n == nil {
		return Observed{View: View{ID: id}, State: client.NodeDown, Removed: true}
	}
	o := Observed{View: n.view, Removed: n.removed, Superseded: r.superseded(n)}
	h := r.hostOf(n)
	o.State, _ = r.state(n, h)
	if h != nil {
		o.Reported = true
		o.Uploading = !h.silent && (h.uploading || r.hooks.Now().Before(h.uploadExpectedBy))
		o.UploadsFailing = !o.Removed && !o.Down && r.hooks.Now().Before(h.uploadsFailingUntil)
		o.Connected = h.driverConnected
		o.Silent = h.silent
		o.Noticed = !h.goneAt.IsZero() || r.hooks.Now().Before(n.terminatedUntil)
	}
	return o
}

func (r *Registry) superseded(n *node) bool {
	for uuid := range n.view.Devices {
		for _, other := range r.byGPU[uuid] {
			if other != n && !other.removed && other.supersedes(n) {
				return true
			}
		}
	}
	return false
}

// RefreshNodes recomputes the descriptions of nodes. It must be called for every node for which a hook's result has changed.
func (r *Registry) RefreshNodes(ids []string) {
	for _, id := range ids {
		if n := r.nodes[id]; n != nil {
			r.publish(n)
		}
	}
}
