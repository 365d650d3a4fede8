package preemption

import (
	"iter"
	"slices"

	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// Bound is an upper bound on what preemption can free. It holds the GPUs that each node would have if all candidates
// were stopped, and counts the nodes of each domain by that number. It stays valid for a whole decision, because
// starts use up free GPUs and stops remove candidates.
type Bound struct {
	free      []cluster.Mask
	leafIndex []int // the index of each node's leaf in its tree, or -1; indexed by Node.Index
	trees     []tree
	// The counts leave out reserved GPUs. applied is the number of reservations that have been subtracted in this
	// generation of the calendar, and touched lists their timelines.
	generation uint64
	applied    int
	touched    []*reservation.Timeline
	counted    []int // the number of GPUs with which each node is counted; indexed by Node.Index
}

// tree holds the domains that have nodes of one GPU model.
type tree struct {
	model string
	// levels[level+1] lists the domains of a level in topology order. Level -1 is the cluster.
	levels [][]branch
	// maxNodes[level+1][k] is the largest number of nodes with k GPUs in any domain of a level, ignoring reservations.
	maxNodes [][]int
}

// branch is a domain in a tree. atLeast[k] counts its nodes that would have at least k GPUs.
type branch struct {
	domain  *cluster.Domain
	parent  int // the index of its parent in the level above
	atLeast []int
}

// MayFree reports whether stopping all candidates could free enough GPUs for a size, ignoring reservations.
func (bound *Bound) MayFree(size placement.Size) bool {
	return slices.ContainsFunc(bound.trees, func(tr tree) bool {
		maxNodes := tr.maxNodes[size.Require+1]
		return gpumodel.Matches(size.GPU, tr.model) && size.PerNode < len(maxNodes) && maxNodes[size.PerNode] >= size.Members
	})
}

// Clearable returns the domains of a GPU model in which stopping candidates could free enough unreserved GPUs for a
// size. No other domain is worth a victim search.
func (sel *Selector) Clearable(bound *Bound, size placement.Size, model string) []*cluster.Domain {
	sel.applyReservations(bound)
	var out []*cluster.Domain
	for _, tr := range bound.trees {
		if tr.model != model {
			continue
		}
		for _, b := range tr.levels[size.Require+1] {
			if size.PerNode < len(b.atLeast) && b.atLeast[size.PerNode] >= size.Members {
				out = append(out, b.domain)
			}
		}
	}
	return out
}

// ComputeBound recomputes bound from the holdings of all candidates, reusing its memory.
func (sel *Selector) ComputeBound(bound *Bound, all iter.Seq[*Holding]) {
	bound.generation = sel.calendar.Generation()
	bound.applied = 0
	bound.touched = bound.touched[:0]
	nodes, gpus := sel.calendar.Extent()
	bound.free = slices.Grow(bound.free[:0], nodes)[:nodes]
	bound.leafIndex = slices.Grow(bound.leafIndex[:0], nodes)[:nodes]
	bound.counted = slices.Grow(bound.counted[:0], nodes)[:nodes]
	clear(bound.free)
	clear(bound.counted)
	for i := range bound.leafIndex {
		bound.leafIndex[i] = -1 // A node without usable GPUs may be in no tree.
	}
	for s := range all {
		bound.free[s.Node.Index()] |= s.GPUs
	}
	models := sel.cluster.Models()
	bound.trees = slices.Grow(bound.trees[:0], len(models))[:len(models)]
	for i, model := range models {
		tr := &bound.trees[i]
		tr.model = model
		levels := len(sel.cluster.Levels()) + 1
		tr.levels = slices.Grow(tr.levels[:0], levels)[:levels]
		tr.maxNodes = make([][]int, levels)
		for i := range tr.levels {
			tr.levels[i] = tr.levels[i][:0]
			tr.maxNodes[i] = make([]int, gpus+1)
		}
		bound.count(tr, sel.cluster.Root(), 0, -1)
	}
}

// count adds a domain and its sub-domains to a tree, counting their nodes by the GPUs that they would have.
func (bound *Bound) count(tr *tree, d *cluster.Domain, level, parent int) {
	if d.NodesWith(cluster.Usable, tr.model, 1) == 0 {
		return
	}
	at := len(tr.levels[level])
	atLeast := tr.add(level, branch{domain: d, parent: parent})
	for _, n := range d.Nodes() {
		if n.Model == tr.model {
			i := n.Index()
			bound.free[i] = n.Free() | bound.free[i]&n.Usable()
			bound.leafIndex[i] = at
			bound.counted[i] = bound.free[i].Count()
			atLeast[bound.counted[i]]++
		}
	}
	for _, k := range d.Children() {
		bound.count(tr, k, level+1, at)
	}
	if level > 0 {
		for k, n := range atLeast {
			tr.levels[level-1][parent].atLeast[k] += n
		}
	}
	sum := 0
	for k, n := range slices.Backward(atLeast) {
		sum += n
		atLeast[k] = sum
		tr.maxNodes[level][k] = max(tr.maxNodes[level][k], sum)
	}
}

// add appends a branch to a level, and returns its zeroed counts.
func (tr *tree) add(level int, b branch) []int {
	list := tr.levels[level]
	n := len(tr.maxNodes[level])
	if len(list) < cap(list) {
		b.atLeast = list[:len(list)+1][len(list)].atLeast[:0] // Reuse the memory of the previous bound.
	}
	b.atLeast = slices.Grow(b.atLeast, n)[:n]
	clear(b.atLeast)
	tr.levels[level] = append(list, b)
	return b.atLeast
}

// applyReservations subtracts the reservations added since the last call, and restores those that were dropped.
func (sel *Selector) applyReservations(bound *Bound) {
	if bound.generation != sel.calendar.Generation() { // All reservations were dropped, and some may have been added again.
		for _, timeline := range bound.touched {
			bound.recount(timeline, sel.calendar.Cutoff(0))
		}
		bound.generation = sel.calendar.Generation()
		bound.applied = 0
		bound.touched = bound.touched[:0]
	}
	for _, c := range sel.calendar.All()[bound.applied:] {
		for _, h := range c.Holds {
			bound.recount(h.Timeline, sel.calendar.Cutoff(0))
			bound.touched = append(bound.touched, h.Timeline)
		}
	}
	bound.applied = len(sel.calendar.All())
}

// recount updates a node's count to exclude its reserved GPUs.
func (bound *Bound) recount(timeline *reservation.Timeline, cutoff int64) {
	i := timeline.Node.Index()
	if bound.leafIndex[i] < 0 {
		return
	}
	before := bound.counted[i]
	after := (bound.free[i] &^ timeline.ReservedBefore(cutoff)).Count()
	if before == after {
		return
	}
	bound.counted[i] = after
	for t := range bound.trees {
		if bound.trees[t].model == timeline.Node.Model {
			bound.trees[t].move(bound.leafIndex[i], before, after)
		}
	}
}

// move updates the counts of a leaf and its ancestors after a node's GPUs change from before to after.
func (tr *tree) move(at, before, after int) {
	for _, list := range slices.Backward(tr.levels) {
		for k := before; k > after; k-- {
			list[at].atLeast[k]--
		}
		for k := before + 1; k <= after; k++ {
			list[at].atLeast[k]++
		}
		at = list[at].parent
	}
}
