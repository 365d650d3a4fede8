// Package nodes merges what Nomad and the node plugins report into the
// scheduler's description of each node.
package nodes

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Lane is the part of a lane that the registry reads.
type Lane interface {
	ID() gang.LaneID
	Node() string
	State() gang.LaneState
	Connected() bool
	ConnChanged() time.Time
}

// Hooks connect a Registry to the rest of the coordinator. All but Amend are required.
type Hooks struct {
	// Now returns the time of the current step.
	Now func() time.Time
	// Holder returns the newest lane that holds a GPU, or nil.
	Holder func(uuid string) Lane
	// Quarantined returns why a GPU is quarantined, and whether it is.
	Quarantined func(uuid string) (string, bool)
	// Unchecked returns why a GPU awaits a required check, and whether it does.
	Unchecked func(uuid string) (string, bool)
	// Excluded returns the failed check that keeps a node out of service, or "".
	Excluded func(id string) (check cluster.HealthCheck, why string)
	// BackedOff returns why a node takes no lanes after a failed launch, or "".
	BackedOff func(id string) string
	// Amend may modify the scheduler's description of a node. class is the node's Nomad node class.
	Amend func(class string, spec *cluster.Spec)
	// Changed is called whenever the scheduler's description of a node changes.
	Changed func(cluster.Spec)
}

// Registry holds what is known about nodes, their hosts and their GPUs. It calls Hooks.Changed whenever a node's
// merged description changes.
type Registry struct {
	hooks  Hooks
	levels int // number of topology levels

	nodes   map[string]*node   // keyed by node ID
	byGPU   map[string][]*node // keyed by the UUID of each GPU that Nomad lists for the node
	changes uint64             // counts updates from Nomad
	listed  bool
	// failoverGraceOver is false while nodes may still be reconnecting to this leader.
	failoverGraceOver bool

	hosts map[string]*host // keyed by the UUID of each of the host's GPUs
	// silent holds the silent hosts. It is checked for every lane on every tick, and is usually empty.
	silent     map[*host]bool
	hostsSwept time.Time
	faults     faultLog
	withheld   map[string]withholding // keyed by GPU UUID
}

// New returns an empty registry for a topology with the given number of levels.
func New(levels int, hooks Hooks) *Registry {
	return &Registry{
		hooks: hooks, levels: levels,
		nodes: make(map[string]*node), byGPU: make(map[string][]*node),
		hosts: make(map[string]*host), silent: make(map[*host]bool),
		withheld: make(map[string]withholding),
	}
}

// node holds Nomad's view of a node, and the description that was last reported to the engine.
type node struct {
	view    View
	uuids   []string // the keys of view.Devices, sorted
	removed bool
	// updateSeq orders nodes by their latest update from Nomad.
	updateSeq uint64
	published cluster.Spec
	// terminatedUntil is set when the node falls silent after a spot notice. Until that time, the node still counts
	// as having the notice. Otherwise a new machine that reports the same GPUs would appear to withdraw it.
	terminatedUntil time.Time
}

// SetAll applies a full listing from Nomad. It does not remove unlisted nodes.
func (r *Registry) SetAll(views []View) {
	r.listed = true
	for _, v := range views {
		r.Set(v)
	}
}

// Listed reports whether a full listing has been applied.
func (r *Registry) Listed() bool { return r.listed }

// Set adds or updates a node.
func (r *Registry) Set(v View) {
	n := r.nodes[v.ID]
	if n == nil {
		n = new(node)
		r.nodes[v.ID] = n
	}
	r.setView(n, v)
	r.publish(n)
}

// MayHaveCapacity reports whether an update may have freed resources on a node. If so, a lane that Nomad could not
// place there may now fit.
func (r *Registry) MayHaveCapacity(update View) bool {
	n := r.nodes[update.ID]
	return n != nil && mayHaveCapacity(n.view, update)
}

// mayHaveCapacity reports whether other jobs hold fewer resources than before, or anything other than their usage has changed.
func mayHaveCapacity(before, after View) bool {
	if after.Foreign.CPUMHz < before.Foreign.CPUMHz || after.Foreign.MemoryMiB < before.Foreign.MemoryMiB || len(after.HeldBy) < len(before.HeldBy) {
		return true
	}
	before.Foreign = after.Foreign
	before.HeldBy = after.HeldBy
	return !reflect.DeepEqual(before, after)
}

// setView records Nomad's view of a node. A reinstalled node has a new ID and the same GPUs, so the other nodes that
// list those GPUs are refreshed too.
func (r *Registry) setView(n *node, v View) {
	r.changes++
	for u := range n.view.Devices {
		if _, still := v.Devices[u]; !still {
			r.unindexGPU(n, u)
		}
	}
	n.view = v
	n.uuids = sortedKeys(v.Devices)
	n.removed = false
	n.updateSeq = r.changes
	shared := make(map[string]*node)
	for u := range v.Devices {
		if !slices.Contains(r.byGPU[u], n) {
			r.byGPU[u] = append(r.byGPU[u], n)
		}
		for _, other := range r.byGPU[u] {
			if other != n {
				shared[other.view.ID] = other
			}
		}
	}
	for _, id := range sortedKeys(shared) {
		r.publish(shared[id])
	}
}

func (r *Registry) unindexGPU(n *node, uuid string) {
	r.byGPU[uuid] = slices.DeleteFunc(r.byGPU[uuid], func(o *node) bool { return o == n })
	if len(r.byGPU[uuid]) == 0 {
		delete(r.byGPU, uuid)
	}
}

// Name returns the name of a node, or its ID if the name is unknown.
func (r *Registry) Name(id string) string {
	if n := r.nodes[id]; n != nil && n.view.Name != "" {
		return n.view.Name
	}
	return id
}

// Remove marks a node as removed from Nomad. It reports false if the node was already marked. The node stays in the
// registry until Delete.
func (r *Registry) Remove(id string) bool {
	n := r.nodes[id]
	if n == nil {
		n = &node{view: View{ID: id, Domains: make([]string, r.levels)}}
		r.nodes[id] = n
	}
	if n.removed {
		return false
	}
	n.removed = true
	r.publish(n)
	return true
}

// Removed reports whether a node is removed from Nomad, and not yet deleted.
func (r *Registry) Removed(id string) bool { return r.nodes[id] != nil && r.nodes[id].removed }

// Delete drops a node for which Removed is true.
func (r *Registry) Delete(id string) {
	n := r.nodes[id]
	delete(r.nodes, id)
	for u := range n.view.Devices {
		r.unindexGPU(n, u)
	}
}

// NodesWithGPU returns the IDs of the nodes for which Nomad lists a GPU. There are several if a machine has
// registered again under a new ID.
func (r *Registry) NodesWithGPU(uuid string) (ids []string) {
	for _, n := range r.byGPU[uuid] {
		ids = append(ids, n.view.ID)
	}
	return ids
}

// Locate returns the node ID, node name and index of a GPU, or "" if no node has it.
func (r *Registry) Locate(uuid string) (id, name string, index int) {
	for _, n := range r.byGPU[uuid] {
		if !n.removed {
			id = n.view.ID
			name = cmp.Or(n.view.Name, n.view.ID)
			index = n.view.Devices[uuid].Index
		}
	}
	return id, name, index
}

// EndFailoverGrace ends the period after a failover in which nodes that have not connected to this leader are still
// expected to.
func (r *Registry) EndFailoverGrace() {
	if r.failoverGraceOver {
		return
	}
	r.failoverGraceOver = true
	for _, id := range sortedKeys(r.nodes) {
		if n := r.nodes[id]; n.published.Late {
			r.publish(n)
		}
	}
}

// Unreported describes a node that is ready in Nomad but not yet schedulable.
// It returns "" if there is none.
func (r *Registry) Unreported() string {
	if len(r.nodes) == 0 {
		return "all nodes"
	}
	first := "" // find the smallest ID without sorting, because this runs on every step while a new leader reconciles
	for id, n := range r.nodes {
		if (first == "" || id < first) && n.view.Ready && n.view.Eligible && !n.published.Schedulable && n.published.State != client.NodeUnhealthy && n.published.State != client.NodeDraining {
			first = id
		}
	}
	if first == "" {
		return ""
	}
	return "node " + r.Name(first)
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
