package cluster

import (
	"fmt"
	"slices"
)

// Domain is a part of the topology, such as the whole cluster, a spine or a leaf. Domains of the narrowest level hold
// nodes, and all others hold child domains.
type Domain struct {
	Name     string
	Parent   *Domain
	children []*Domain
	byName   map[string]*Domain
	nodes    []*Node // set only on the narrowest level
	indexes  []int   // the index of each entry in nodes
	// first is the lowest index among the domain's nodes. Sibling domains are sorted by it.
	first int
	// modelIDs numbers the GPU models. tallies[view][id] counts the domain's nodes of one model by their number of GPUs.
	modelIDs *modelIDs
	tallies  [numViews][]tally
}

// modelIDs assigns a number to each GPU model. There are few models, so none is ever removed.
type modelIDs struct{ names []string }

// find returns the number of a model, or -1 if it was never seen.
func (m *modelIDs) find(model string) int { return slices.Index(m.names, model) }

// number returns the number of a model, and assigns one if necessary.
func (m *modelIDs) number(model string) int {
	if i := m.find(model); i >= 0 {
		return i
	}
	m.names = append(m.names, model)
	return len(m.names) - 1
}

// tally counts nodes by their number of GPUs. atLeast[k] is the number of nodes with at least k GPUs, and gpus is the
// total of all nodes.
type tally struct {
	atLeast [MaxGPUsPerNode + 1]int
	gpus    int
}

func newDomain(parent *Domain, name string, ids *modelIDs) *Domain {
	return &Domain{Name: name, Parent: parent, first: -1, byName: make(map[string]*Domain), modelIDs: ids}
}

// Children returns the domains of the next level, sorted by First.
func (d *Domain) Children() []*Domain { return d.children }

// Nodes lists the nodes of a domain of the narrowest level.
func (d *Domain) Nodes() []*Node { return d.nodes }

// Indexes returns the index of each node in Nodes, in the same order.
func (d *Domain) Indexes() []int { return d.indexes }

// First returns the lowest index among the domain's nodes, which orders domains.
func (d *Domain) First() int { return d.first }

// GPUs returns the domain's number of GPUs of a model in a view.
func (d *Domain) GPUs(v View, model string) int {
	if t := d.tally(v, model); t != nil {
		return t.gpus
	}
	return 0
}

// NodesWith returns how many nodes of the model have at least n GPUs.
func (d *Domain) NodesWith(v View, model string, n int) int {
	if t := d.tally(v, model); t != nil && n < len(t.atLeast) {
		return t.atLeast[n]
	}
	return 0
}

func (d *Domain) tally(v View, model string) *tally {
	if i := d.modelIDs.find(model); i >= 0 && i < len(d.tallies[v]) {
		return &d.tallies[v][i]
	}
	return nil
}

// addToDomains adds a node to its domains, and creates any that are missing.
func (c *Cluster) addToDomains(n *Node) {
	d := c.root
	n.domains = n.domains[:0]
	d.lowerFirst(n)
	for _, name := range n.Domains {
		child := d.byName[name]
		if child == nil {
			child = newDomain(d, name, d.modelIDs)
			d.byName[name] = child
			d.children = append(d.children, child)
		}
		child.lowerFirst(n)
		n.domains = append(n.domains, child)
		d = child
	}
	at, _ := slices.BinarySearchFunc(d.nodes, n.index, func(m *Node, i int) int { return m.index - i })
	d.nodes = slices.Insert(d.nodes, at, n)
	d.indexes = slices.Insert(d.indexes, at, n.index)
	for d := d.Parent; d != nil; d = d.Parent {
		d.sortChildren()
	}
}

func (d *Domain) sortChildren() {
	slices.SortStableFunc(d.children, func(a, b *Domain) int { return a.first - b.first })
}

func (d *Domain) lowerFirst(n *Node) {
	if d.first < 0 || n.index < d.first {
		d.first = n.index
	}
}

// removeFromDomains removes a node from its domains. It deletes the domains that become empty, and sorts the others again.
func (c *Cluster) removeFromDomains(n *Node) {
	d := c.root
	if len(n.domains) > 0 {
		d = n.domains[len(n.domains)-1]
	}
	if at := slices.Index(d.nodes, n); at >= 0 {
		d.nodes = slices.Delete(d.nodes, at, at+1)
		d.indexes = slices.Delete(d.indexes, at, at+1)
	}
	for ; d.Parent != nil; d = d.Parent {
		d.updateFirst()
		if len(d.nodes) == 0 && len(d.children) == 0 {
			gone := d
			parent := d.Parent
			delete(parent.byName, gone.Name)
			parent.children = slices.DeleteFunc(parent.children, func(child *Domain) bool { return child == gone })
		}
		d.Parent.sortChildren()
	}
}

// updateFirst recomputes d.first.
func (d *Domain) updateFirst() {
	d.first = -1
	for _, n := range d.nodes {
		d.lowerFirst(n)
	}
	for _, child := range d.children {
		if d.first < 0 || child.first < d.first {
			d.first = child.first
		}
	}
}

// count adds a node to the tallies of its domains (sign +1) or removes it (-1).
func (c *Cluster) count(n *Node, sign int) {
	c.lanes.count(n, sign)
	c.root.add(n, sign)
	for _, d := range n.domains {
		d.add(n, sign)
	}
}

func (d *Domain) add(n *Node, sign int) {
	for v := range d.tallies {
		for len(d.tallies[v]) <= n.modelID {
			d.tallies[v] = append(d.tallies[v], tally{})
		}
		t := &d.tallies[v][n.modelID]
		gpus := n.GPUsIn(View(v)).Count()
		for k := range gpus + 1 {
			t.atLeast[k] += sign
		}
		t.gpus += sign * gpus
	}
}

// recount updates the tallies after a node's number of free GPUs has changed from before.
func (c *Cluster) recount(n *Node, before int) {
	after := n.Free().Count()
	if after == before {
		return
	}
	c.lanes.free.set(n.index, after > 0)
	c.root.tallies[Free][n.modelID].move(before, after)
	for _, d := range n.domains {
		d.tallies[Free][n.modelID].move(before, after)
	}
}

func (t *tally) move(before, after int) {
	t.gpus += after - before
	for k := before; k > after; k-- {
		t.atLeast[k]--
	}
	for k := before + 1; k <= after; k++ {
		t.atLeast[k]++
	}
}

// diff returns an error for the first difference between two domain trees, or nil.
func (d *Domain) diff(other *Domain) error {
	for v := range d.tallies {
		for i, model := range d.modelIDs.names {
			var got, want tally
			if i < len(d.tallies[v]) {
				got = d.tallies[v][i]
			}
			if t := other.tally(View(v), model); t != nil {
				want = *t
			}
			if got != want {
				return fmt.Errorf("domain %q: the count of %s nodes by GPUs is %v, rebuilt %v", d.Name, model, got.atLeast, want.atLeast)
			}
		}
	}
	if len(d.children) != len(other.children) || len(d.nodes) != len(other.nodes) {
		return fmt.Errorf("domain %q has %d domains and %d nodes, rebuilt %d and %d", d.Name, len(d.children), len(d.nodes), len(other.children), len(other.nodes))
	}
	for i, n := range d.nodes {
		if d.indexes[i] != n.index {
			return fmt.Errorf("domain %q: node %d has the index %d, kept is %d", d.Name, i, n.index, d.indexes[i])
		}
	}
	for i := range d.children {
		if d.children[i].Name != other.children[i].Name {
			return fmt.Errorf("domain %q: child %d is %q, rebuilt %q", d.Name, i, d.children[i].Name, other.children[i].Name)
		}
		if err := d.children[i].diff(other.children[i]); err != nil {
			return err
		}
	}
	return nil
}

// Contains reports whether the node lies in the domain.
func (d *Domain) Contains(n *Node) bool {
	if d.Parent == nil {
		return true
	}
	for _, own := range n.domains {
		if own == d {
			return true
		}
	}
	return false
}
