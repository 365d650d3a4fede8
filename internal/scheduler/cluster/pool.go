package cluster

import (
	"cmp"
	"iter"
	"maps"
	"math/bits"

	"github.com/gangd/gangd/internal/gang"
)

// Pool identifies interchangeable warm lanes: sets of Width GPUs that have Model loaded.
type Pool struct {
	Model string `json:"model"`
	Width int    `json:"width"`
}

// Compare orders pools by model, then width.
func (p Pool) Compare(o Pool) int {
	return cmp.Or(cmp.Compare(p.Model, o.Model), cmp.Compare(p.Width, o.Width))
}

// Lanes is a selector for lanes. It selects the lanes of a pool. If OrParked is set, it also selects the lanes of the
// same width that have the pool's model parked.
type Lanes struct {
	Pool
	OrParked bool
}

func (l Lanes) includes(s *WarmSet) bool {
	return s.GPUs.Count() == l.Width && (s.Model == l.Model || l.OrParked && s.RAM.Has(l.Model))
}

// Pool returns the pool of a lane.
func (s WarmSet) Pool() Pool { return Pool{s.Model, s.GPUs.Count()} }

// nodeSet is a bitmap of node indexes.
type nodeSet []uint64

func (s *nodeSet) set(index int, member bool) {
	for len(*s) <= index/64 {
		*s = append(*s, 0)
	}
	(*s)[index/64] &^= 1 << (index % 64)
	if member {
		(*s)[index/64] |= 1 << (index % 64)
	}
}

func (s nodeSet) word(i int) uint64 {
	if i < len(s) {
		return s[i]
	}
	return 0
}

// laneIndex finds usable warm lanes and free GPUs without visiting every node.
type laneIndex struct {
	nodes    []*Node // indexed by Node.Index
	free     nodeSet // nodes with a free GPU
	declared nodeSet // the nodes with models in Spec.Warm, which count as lanes of any width
	// pools indexes the lanes by their active model. parked and loading index them by the models in their host RAM.
	pools, parked, loading poolIndex
	// parking counts the lanes that can switch models.
	parking int
}

type poolIndex map[Pool]poolEntry

func (idx poolIndex) count(p Pool, n *Node, sign int) {
	entry := idx[p]
	entry.nodes.set(n.index, sign > 0)
	entry.lanes += sign
	idx[p] = entry
	if entry.lanes == 0 {
		delete(idx, p)
	}
}

func (idx poolIndex) equal(o poolIndex) bool {
	return maps.EqualFunc(idx, o, func(a, b poolEntry) bool { return a.lanes == b.lanes })
}

type poolEntry struct {
	nodes nodeSet
	lanes int
}

// count adds a node to the index (sign +1) or removes it (-1).
func (idx *laneIndex) count(n *Node, sign int) {
	for len(idx.nodes) <= n.index {
		idx.nodes = append(idx.nodes, nil)
	}
	idx.nodes[n.index] = nil
	if sign > 0 {
		idx.nodes[n.index] = n
	}
	idx.free.set(n.index, sign > 0 && n.Free() != 0)
	idx.declared.set(n.index, sign > 0 && len(n.warm.declared) > 0)
	for _, s := range n.warm.ran {
		if !n.Usable().Has(s.GPUs) {
			continue
		}
		idx.pools.count(s.Pool(), n, sign)
		if s.RAM == nil {
			continue
		}
		idx.parking += sign
		for _, model := range s.RAM.Parked {
			idx.parked.count(Pool{model, s.GPUs.Count()}, n, sign)
		}
		if s.RAM.Loading != "" {
			idx.loading.count(Pool{s.RAM.Loading, s.GPUs.Count()}, n, sign)
		}
	}
}

// PoolSize counts a pool's usable lanes, busy or free.
func (c *Cluster) PoolSize(p Pool) int { return c.lanes.pools[p].lanes }

// ModelLanes counts a model's usable lanes of every version, width, template and tenant.
func (c *Cluster) ModelLanes(model string) int {
	n := 0
	for p, entry := range c.lanes.pools {
		if gang.ModelName(gang.ModelOfLaneKey(p.Model)) == model && gang.KeepsWeights(p.Model) {
			n += entry.lanes
		}
	}
	return n
}

// PoolNodes yields, in ascending order, the indexes of the nodes that may have a lane that the selector matches in a view.
func (c *Cluster) PoolNodes(selector Lanes, v View) iter.Seq[int] {
	return func(yield func(int) bool) {
		var parked nodeSet
		if selector.OrParked {
			parked = c.lanes.parked[selector.Pool].nodes
		}
		nodes := c.lanes.pools[selector.Pool].nodes
		for i, free := range c.lanes.free {
			word := nodes.word(i) | parked.word(i) | c.lanes.declared[i]
			if v == Free {
				word &= free
			}
			for ; word != 0; word &= word - 1 {
				if !yield(64*i + bits.TrailingZeros64(word)) {
					return
				}
			}
		}
	}
}

// HasFreeLanes reports whether at least the given number of nodes have a selected lane that is free.
func (c *Cluster) HasFreeLanes(selector Lanes, nodes int) bool {
	for index := range c.PoolNodes(selector, Free) {
		if c.lanes.nodes[index].HasFreeLane(selector) {
			nodes--
			if nodes <= 0 {
				return true
			}
		}
	}
	return false
}

// FreeNodes yields, in order, the nodes that have a free GPU.
func (c *Cluster) FreeNodes() iter.Seq[*Node] {
	return func(yield func(*Node) bool) {
		for i, word := range c.lanes.free {
			for ; word != 0; word &= word - 1 {
				if !yield(c.lanes.nodes[64*i+bits.TrailingZeros64(word)]) {
					return
				}
			}
		}
	}
}

// Loaded returns the node's warm lanes, each with the model that ran there last. The caller must not change them.
func (n *Node) Loaded() []WarmSet { return n.warm.ran }

// AppendLanes appends the node's selected lanes that are usable, busy or free.
func (n *Node) AppendLanes(lanes []Mask, selector Lanes) []Mask {
	for _, s := range n.warm.ran {
		if selector.includes(&s) && n.Usable().Has(s.GPUs) {
			lanes = append(lanes, s.GPUs)
		}
	}
	for _, s := range n.warm.declared {
		if s.Model == selector.Model {
			lanes = append(lanes, (s.GPUs & n.Usable()).blocks(selector.Width)...)
		}
	}
	return lanes
}
