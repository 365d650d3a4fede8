package cluster

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// Snapshot is all of a cluster that its indexes follow from, but for what members
// hold, and may need: those who place them know that.
type Snapshot struct {
	Nodes   []NodeSnapshot `json:"nodes,omitempty"`
	Subsets []SubsetSpec   `json:"sets,omitempty"`
	// Seen counts the nodes that ever came.
	Seen int `json:"seen"`
	// Most is the greatest need for each GPU that is expected. It follows from what is
	// held and waits, and is here for who compares.
	Most gang.Need `json:"most,omitzero"`
}

// NodeSnapshot is a node with its place in the order, and what is warm on it.
type NodeSnapshot struct {
	Spec  Spec `json:"spec"`
	Index int  `json:"index"`
	// Ran are the sets of GPUs on which a model ran last, Declared those that a
	// node was said to be warm for.
	Ran      []WarmSet `json:"ran,omitempty"`
	Declared []WarmSet `json:"declared,omitempty"`
}

// WarmSet is GPUs that have the weights of a model in their memory.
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

// Snapshot copies what the cluster is made of.
func (c *Cluster) Snapshot() Snapshot {
	s := Snapshot{Seen: c.seen, Most: c.most, Subsets: c.subsetSpecs()}
	s.Nodes = slices.Grow(s.Nodes, len(c.nodes))
	for _, n := range c.nodes {
		s.Nodes = append(s.Nodes, NodeSnapshot{n.Spec, n.index, slices.Clone(n.warm.ran), slices.Clone(n.warm.declared)})
	}
	return s
}

// maxSeen bounds the nodes that ever came: what is kept by their places has that
// many.
const maxSeen = 1 << 20

// Restore makes a cluster of a snapshot, on which nothing is held yet. An error
// says what of the snapshot contradicts itself.
func Restore(levels []string, s Snapshot) (*Cluster, error) {
	c := New(levels)
	if s.Seen < 0 || s.Seen > maxSeen {
		return nil, fmt.Errorf("%d nodes were ever seen, which is not between 0 and %d", s.Seen, maxSeen)
	}
	for _, n := range s.Nodes {
		if n.Index < c.seen || n.Index >= s.Seen || c.byID[n.Spec.ID] != nil {
			return nil, fmt.Errorf("node %s is number %d of %d, after number %d, or it is there twice", n.Spec.ID, n.Index, s.Seen, c.seen-1)
		}
		c.seen = n.Index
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
		c.byID[n.Spec.ID].setWarmth(warmth{slices.Clone(n.Ran), slices.Clone(n.Declared)})
		if err := c.byID[n.Spec.ID].checkRAM(); err != nil {
			return nil, err
		}
	}
	c.seen = s.Seen
	for _, spec := range s.Subsets {
		c.DefineSubset(spec)
	}
	return c, nil
}
