package cluster

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// Snapshot holds the state from which a cluster's indexes can be rebuilt. It omits allocations and registered needs,
// which the caller restores along with the members.
type Snapshot struct {
	Nodes   []NodeSnapshot `json:"nodes,omitempty"`
	Subsets []SubsetSpec   `json:"sets,omitempty"`
	// Seen is the number of nodes ever added.
	Seen int `json:"seen"`
	// Most is the largest registered need per GPU. It follows from the running and pending gangs, and is included
	// only so that comparisons of snapshots cover it.
	Most gang.Need `json:"most,omitzero"`
}

// NodeSnapshot is a node with its index and its warm lanes.
type NodeSnapshot struct {
	Spec  Spec `json:"spec"`
	Index int  `json:"index"`
	// Ran lists the warm lanes, which are the sets of GPUs on which a model ran last. Declared lists the models from
	// Spec.Warm, with the GPUs that still have them.
	Ran      []WarmSet `json:"ran,omitempty"`
	Declared []WarmSet `json:"declared,omitempty"`
}

// WarmSet is a warm lane: a set of GPUs that have a model's weights in memory.
type WarmSet struct {
	// Model is a gang.Spec.LaneKey, as are all models of warm lanes in this package.
	Model string `json:"model"`
	GPUs  Mask   `json:"gpus"`
	// Loaded is when the lane got its model, and Released when a gang last left it. Both are
	// in Unix nanoseconds, and 0 if unknown.
	Loaded   int64 `json:"loaded_unix_ns,omitempty"`
	Released int64 `json:"released_unix_ns,omitempty"`
	// RAM is nil unless the lane can switch models.
	RAM *RAM `json:"ram,omitempty"`
}

// Snapshot returns a copy of the cluster's state.
func (c *Cluster) Snapshot() Snapshot {
	s := Snapshot{Seen: c.nodesAdded, Most: c.maxNeed, Subsets: c.subsetSpecs()}
	s.Nodes = slices.Grow(s.Nodes, len(c.nodes))
	for _, n := range c.nodes {
		s.Nodes = append(s.Nodes, NodeSnapshot{n.Spec, n.index, slices.Clone(n.warm.ran), slices.Clone(n.warm.declared)})
	}
	return s
}

// maxSeen limits Snapshot.Seen, because slices that are indexed by node grow to that length.
const maxSeen = 1 << 20

// Restore builds a cluster from a snapshot, with no GPUs allocated. An error describes an inconsistency in the snapshot.
func Restore(levels []string, s Snapshot) (*Cluster, error) {
	c := New(levels)
	if s.Seen < 0 || s.Seen > maxSeen {
		return nil, fmt.Errorf("%d nodes were ever seen, which is not between 0 and %d", s.Seen, maxSeen)
	}
	for _, n := range s.Nodes {
		if n.Index < c.nodesAdded || n.Index >= s.Seen || c.byID[n.Spec.ID] != nil {
			return nil, fmt.Errorf("node %s is number %d of %d, after number %d, or it is there twice", n.Spec.ID, n.Index, s.Seen, c.nodesAdded-1)
		}
		c.nodesAdded = n.Index
		if err := c.Set(n.Spec); err != nil {
			return nil, err
		}
		var lanes Mask
		for _, l := range n.Ran {
			if lanes&l.GPUs != 0 {
				return nil, fmt.Errorf("GPUs %v of node %s are in two lanes", (lanes & l.GPUs).Indexes(), n.Spec.ID)
			}
			lanes |= l.GPUs
		}
		c.byID[n.Spec.ID].setWarmLanes(warmLanes{slices.Clone(n.Ran), slices.Clone(n.Declared)})
		if err := c.byID[n.Spec.ID].checkRAM(); err != nil {
			return nil, err
		}
	}
	c.nodesAdded = s.Seen
	for _, spec := range s.Subsets {
		c.DefineSubset(spec)
	}
	return c, nil
}
