package cluster

import (
	"maps"
	"slices"
)

// SubsetSpec defines a named set of nodes.
type SubsetSpec struct {
	Name string `json:"name"`
	// Nodes are node IDs. They may join the cluster later.
	Nodes []string `json:"nodes,omitempty"`
	// Invert selects every node except Nodes.
	Invert bool `json:"invert,omitempty"`
	// Grows is set if the set gains the nodes that a pending gang needs, for example by downloading a model to them.
	Grows bool `json:"grows,omitempty"`
	// Reason is a noun phrase for users, such as "nodes that have model wan on disk".
	Reason string `json:"reason,omitempty"`
}

// Subset is a live view of a named set of nodes. It is empty until it is defined.
type Subset struct {
	name, reason           string
	defined, invert, grows bool
	listed                 map[string]bool
	// excluded marks the cluster's nodes that are not in the set, and excludedCount counts them.
	excluded      nodeSet
	excludedCount int
}

// Has reports whether a node of the cluster is in the set.
func (s *Subset) Has(n *Node) bool { return s.excluded.word(n.index/64)>>(n.index%64)&1 == 0 }

// ExcludedNodes counts the cluster's nodes that are not in the set.
func (s *Subset) ExcludedNodes() int { return s.excludedCount }

// String describes the nodes in the set.
func (s *Subset) String() string {
	if s.reason == "" {
		return "nodes in set " + s.name
	}
	return s.reason
}

func (s *Subset) indexNode(n *Node) { s.exclude(n, s.listed[n.ID] == s.invert) }

func (s *Subset) exclude(n *Node, excluded bool) {
	if s.Has(n) != excluded {
		return
	}
	s.excluded.set(n.index, excluded)
	if excluded {
		s.excludedCount++
	} else {
		s.excludedCount--
	}
}

// Subsets is the intersection of node sets. An empty Subsets is the whole cluster.
type Subsets []*Subset

// Has reports whether the node is in every set.
func (all Subsets) Has(n *Node) bool {
	for _, s := range all {
		if !s.Has(n) {
			return false
		}
	}
	return true
}

// Restricts reports whether any node of the cluster is excluded.
func (all Subsets) Restricts() bool {
	for _, s := range all {
		if s.excludedCount > 0 {
			return true
		}
	}
	return false
}

// Fixed returns the sets that do not grow on demand.
func (all Subsets) Fixed() Subsets {
	return slices.DeleteFunc(slices.Clone(all), func(s *Subset) bool { return s.grows })
}

// Names is the inverse of Cluster.Subsets.
func (all Subsets) Names() (names []string) {
	for _, s := range all {
		names = append(names, s.name)
	}
	return names
}

// Subsets returns the named sets, whether or not they are defined yet.
func (c *Cluster) Subsets(names []string) (all Subsets) {
	for _, name := range names {
		all = append(all, c.subset(name))
	}
	return all
}

// SubsetOf returns an unnamed set of nodes. Unlike a named set, it is valid only until the cluster's nodes change.
func (c *Cluster) SubsetOf(nodes []*Node) *Subset {
	s := new(Subset)
	for _, n := range c.nodes {
		s.exclude(n, true)
	}
	for _, n := range nodes {
		s.exclude(n, false)
	}
	return s
}

// HasSubset reports whether a named set exists.
func (c *Cluster) HasSubset(name string) bool { return c.subsets[name] != nil }

// InSubset reports whether a node is in a named set, without creating the set.
func (c *Cluster) InSubset(name string, n *Node) bool {
	s := c.subsets[name]
	return s != nil && s.Has(n)
}

func (c *Cluster) subset(name string) *Subset {
	s := c.subsets[name]
	if s == nil {
		s = &Subset{name: name}
		c.subsets[name] = s
		c.reindex(s)
	}
	return s
}

func (c *Cluster) reindex(s *Subset) {
	for _, n := range c.nodes {
		s.indexNode(n)
	}
}

// DefineSubset creates or replaces a set.
func (c *Cluster) DefineSubset(spec SubsetSpec) {
	s := c.subset(spec.Name)
	s.defined = true
	s.invert = spec.Invert
	s.grows = spec.Grows
	s.reason = spec.Reason
	s.listed = make(map[string]bool, len(spec.Nodes))
	for _, id := range spec.Nodes {
		s.listed[id] = true
	}
	c.reindex(s)
}

// UpdateSubset edits a set's list of nodes. It reports false if the set is not defined.
func (c *Cluster) UpdateSubset(name string, add, remove []string) bool {
	s := c.subsets[name]
	if s == nil || !s.defined {
		return false
	}
	for _, id := range add {
		s.listed[id] = true
	}
	for _, id := range remove {
		delete(s.listed, id)
	}
	for _, id := range slices.Concat(add, remove) {
		if n := c.byID[id]; n != nil {
			s.indexNode(n)
		}
	}
	return true
}

// DeleteSubset makes a set undefined, and frees all undefined sets that are not in use.
func (c *Cluster) DeleteSubset(name string, inUse map[*Subset]bool) {
	c.DefineSubset(SubsetSpec{Name: name})
	c.subsets[name].defined = false
	maps.DeleteFunc(c.subsets, func(_ string, s *Subset) bool { return !s.defined && !inUse[s] })
}

func (c *Cluster) subsetSpecs() (specs []SubsetSpec) {
	for _, name := range slices.Sorted(maps.Keys(c.subsets)) {
		if s := c.subsets[name]; s.defined {
			specs = append(specs, SubsetSpec{Name: name, Nodes: slices.Sorted(maps.Keys(s.listed)), Invert: s.invert, Grows: s.grows, Reason: s.reason})
		}
	}
	return specs
}
