package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// Cluster holds all nodes and the topology domains above them. Its per-domain counts and lane indexes always agree
// with the nodes, which Check verifies.
type Cluster struct {
	levels       []string // widest first
	nodes        []*Node
	nodesAdded   int // the number of nodes ever added, which is also the next node's index
	byID         map[string]*Node
	root         *Domain
	lanes        laneIndex
	models       []string
	minMemoryMiB []int // the smallest GPU memory of each entry in models, in MiB
	spotNodes    int
	late         []*Node // the nodes for which Spec.Late is set
	subsets      map[string]*Subset
	// needs counts the registered needs for CPU and memory per GPU (AddNeed). maxNeed is their maximum. It may be too
	// high while maxNeedStale is set. tight maps a GPU model to the number of its nodes that may run out of CPU or
	// memory before they run out of GPUs (Node.Tight).
	needs        map[gang.Need]int
	maxNeed      gang.Need
	maxNeedStale bool
	tight        map[string]int
	journal      []undo
	openTrials   int
}

// New returns an empty cluster with the given topology levels, widest first. Nodes are below the last level.
func New(levels []string) *Cluster {
	return &Cluster{
		levels:  slices.Clone(levels),
		lanes:   laneIndex{pools: poolIndex{}, parked: poolIndex{}, loading: poolIndex{}},
		byID:    make(map[string]*Node),
		subsets: make(map[string]*Subset),
		tight:   make(map[string]int),
		needs:   make(map[gang.Need]int),
		root:    newDomain(nil, "", new(modelIDs)),
	}
}

// Levels returns the names of the topology levels, widest first.
func (c *Cluster) Levels() []string { return c.levels }

// DomainPath joins a node's domains down to a level with slashes. It is empty for an unknown level.
func (c *Cluster) DomainPath(n *Node, level string) string {
	return strings.Join(n.Domains[:slices.Index(c.levels, level)+1], "/")
}

// Level returns the index of the level with this name.
func (c *Cluster) Level(name string) (int, bool) {
	i := slices.Index(c.levels, name)
	return i, i >= 0
}

// Root returns the domain that contains all nodes.
func (c *Cluster) Root() *Domain { return c.root }

// Nodes lists the nodes in the order in which they were first seen.
func (c *Cluster) Nodes() []*Node { return c.nodes }

// Node returns the node with this ID, or nil.
func (c *Cluster) Node(id string) *Node { return c.byID[id] }

// Models returns the cluster's GPU models, in the order of each model's first node.
func (c *Cluster) Models() []string { return c.models }

// GPUs counts the GPUs of all models in a view.
func (c *Cluster) GPUs(v View) (n int) {
	for _, model := range c.models {
		n += c.root.GPUs(v, model)
	}
	return n
}

// LeastMemory returns the smallest GPU memory among the nodes of a model, in MiB.
func (c *Cluster) LeastMemory(model string) int {
	if i := slices.Index(c.models, model); i >= 0 {
		return c.minMemoryMiB[i]
	}
	return 0
}

func (c *Cluster) updateModels() {
	c.models = c.models[:0]
	c.minMemoryMiB = c.minMemoryMiB[:0]
	for _, n := range c.nodes {
		if n.Model == "" {
			continue
		}
		i := slices.Index(c.models, n.Model)
		if i < 0 {
			i = len(c.models)
			c.models = append(c.models, n.Model)
			c.minMemoryMiB = append(c.minMemoryMiB, n.MemoryMiB)
		}
		c.minMemoryMiB[i] = min(c.minMemoryMiB[i], n.MemoryMiB)
	}
}

// SpotNodes returns the number of spot nodes.
func (c *Cluster) SpotNodes() int { return c.spotNodes }

// Set adds a node or replaces its observed state. GPUs that are allocated on the node stay allocated. Set must not be
// called within a trial.
func (c *Cluster) Set(spec Spec) error {
	c.assertNoTrial("Set")
	if err := spec.validate(len(c.levels)); err != nil {
		return fmt.Errorf("take node %s into the cluster: %w", spec.ID, err)
	}
	n := c.byID[spec.ID]
	isNew := n == nil
	if isNew {
		n = &Node{index: c.nodesAdded, lanes: &c.lanes}
		c.nodesAdded++
		c.nodes = append(c.nodes, n)
		c.byID[spec.ID] = n
	} else {
		c.count(n, -1)
		c.removeFromDomains(n)
	}
	model := n.Model
	memory := n.MemoryMiB
	c.spotNodes += spotCount(spec) - spotCount(n.Spec)
	c.setLate(n, spec.Late)
	n.Spec = spec
	n.Domains = slices.Clone(spec.Domains)
	n.GPUs = slices.Clone(spec.GPUs)
	n.derive()
	n.modelID = c.root.modelIDs.number(n.Model)
	// Share one copy of the string, so that comparing it causes no cache miss for each node.
	n.Model = c.root.modelIDs.names[n.modelID]
	if isNew {
		n.declareWarm(spec.Warm)
		for _, s := range c.subsets {
			s.indexNode(n)
		}
	}
	if n.Model != model || n.MemoryMiB != memory {
		c.updateModels()
	}
	c.updateTight(n)
	c.addToDomains(n)
	c.count(n, +1)
	return nil
}

func spotCount(s Spec) int {
	if s.Spot {
		return 1
	}
	return 0
}

// Remove deletes a node, which must have no allocated GPUs. If the node is added again, it gets a new index, after
// all others. Remove must not be called within a trial.
func (c *Cluster) Remove(id string) error {
	c.assertNoTrial("Remove")
	n := c.byID[id]
	if n == nil {
		return fmt.Errorf("remove node %s from the cluster: it is not there", id)
	}
	if n.used != 0 {
		return fmt.Errorf("remove node %s from the cluster: GPUs %v are held on it", id, n.used.Indexes())
	}
	c.count(n, -1)
	c.removeFromDomains(n)
	c.spotNodes -= spotCount(n.Spec)
	c.setLate(n, false)
	c.clearTight(n)
	for _, s := range c.subsets {
		s.exclude(n, false)
	}
	delete(c.byID, id)
	c.nodes = slices.DeleteFunc(c.nodes, func(m *Node) bool { return m == n })
	c.updateModels()
	return nil
}

// Allocate gives a member GPUs of a node, and the CPU and memory that it needs. It panics if any of the GPUs is
// already allocated, because two gangs must never share a GPU.
func (c *Cluster) Allocate(n *Node, gpus Mask, need gang.Need) {
	if n.used&gpus != 0 {
		panic(fmt.Sprintf("GPUs %v of node %s are held already", (n.used & gpus).Indexes(), n.ID))
	}
	c.setUsed(n, n.used|gpus, n.held.Plus(need))
}

// Release frees a member's GPUs, CPU and memory. It panics if any of the GPUs is not allocated.
func (c *Cluster) Release(n *Node, gpus Mask, need gang.Need) {
	if !n.used.Has(gpus) {
		panic(fmt.Sprintf("GPUs %v of node %s are not held", (gpus &^ n.used).Indexes(), n.ID))
	}
	c.setUsed(n, n.used&^gpus, n.held.Minus(need))
}

func (c *Cluster) setUsed(n *Node, used Mask, held gang.Need) {
	if c.openTrials > 0 {
		c.journal = append(c.journal, undo{n, n.used, n.held})
	}
	before := n.Free().Count()
	n.used = used
	n.held = held
	c.recount(n, before)
}

// undo is a journal entry: a node's allocated resources before a change.
type undo struct {
	node *Node
	used Mask
	held gang.Need
}

// Mark begins a trial, a series of changes that Rollback can undo. It returns the journal position to pass to
// Rollback. Trials can be nested.
func (c *Cluster) Mark() int {
	c.openTrials++
	return len(c.journal)
}

// Rollback ends the trial that began at mark, and undoes it.
func (c *Cluster) Rollback(mark int) {
	for i := len(c.journal) - 1; i >= mark; i-- {
		u := c.journal[i]
		before := u.node.Free().Count()
		u.node.used = u.used
		u.node.held = u.held
		c.recount(u.node, before)
	}
	c.journal = c.journal[:mark]
	c.openTrials--
}

// Commit ends the innermost trial and keeps its changes.
func (c *Cluster) Commit() {
	c.openTrials--
	if c.openTrials == 0 {
		c.journal = c.journal[:0]
	}
}

func (c *Cluster) assertNoTrial(what string) {
	if c.openTrials > 0 {
		panic("cluster: " + what + " within a trial")
	}
}

// Check rebuilds every index from the nodes alone, and returns an error if the incrementally maintained index differs.
func (c *Cluster) Check() error {
	rebuilt := New(c.levels)
	rebuilt.maxNeed = c.maxNeed
	for _, n := range c.nodes {
		if err := rebuilt.Set(n.Spec); err != nil {
			return err
		}
		rebuilt.setUsed(rebuilt.byID[n.ID], n.used, n.held)
		rebuilt.byID[n.ID].setWarmLanes(n.warm)
		if err := n.checkRAM(); err != nil {
			return err
		}
	}
	if got, want := &c.lanes, &rebuilt.lanes; !got.parked.equal(want.parked) || !got.loading.equal(want.loading) || got.parking != want.parking {
		return fmt.Errorf("%d lanes have parked %v and load %v, rebuilt %d, %v and %v", got.parking, got.parked, got.loading, want.parking, want.parked, want.loading)
	}
	if !c.lanes.pools.equal(rebuilt.lanes.pools) {
		return fmt.Errorf("the pools are %v, rebuilt %v", c.lanes.pools, rebuilt.lanes.pools)
	}
	for _, model := range rebuilt.models {
		if got, want := c.tight[model], rebuilt.tight[model]; want > got {
			return fmt.Errorf("%d nodes of model %q are kept as tight, rebuilt %d", got, model, want)
		}
	}
	return c.root.diff(rebuilt.root)
}
