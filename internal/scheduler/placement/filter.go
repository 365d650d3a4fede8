package placement

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// filter finds the nodes of one GPU model that can each take a member of a request.
type filter struct {
	*Request
	model string
	view  cluster.View
	// countsSuffice is the result of Placer.CountsSuffice for the request.
	countsSuffice bool
	// candidates marks the only nodes that may qualify, indexed by Node.Index. If it is nil, any node may.
	candidates []bool
}

func (pl *Placer) filter(r *Request, model string, v cluster.View) filter {
	return filter{Request: r, model: model, view: v, countsSuffice: pl.CountsSuffice(r, model)}
}

// useLaneIndex restricts a filter for warm lanes to the nodes in the pool's index, and returns an upper bound on the
// nodes that pass. The filter is valid until the next call.
func (pl *Placer) useLaneIndex(f *filter) int {
	limit := pl.cluster.Root().NodesWith(f.view, f.model, f.PerNode)
	if limit == 0 || f.Warm == "" || f.view != cluster.Free {
		return limit
	}
	nodes := pl.cluster.Nodes()
	size := nodes[len(nodes)-1].Index() + 1
	count := 0
	pl.candidateBuf = slices.Grow(pl.candidateBuf[:0], size)[:size]
	clear(pl.candidateBuf)
	for index := range pl.cluster.PoolNodes(f.Lanes(), cluster.Free) {
		pl.candidateBuf[index] = true
		count++
	}
	f.candidates = pl.candidateBuf
	return min(limit, count)
}

func (f *filter) passes(n *cluster.Node) bool {
	return n.GPUsIn(f.view).Count() >= f.PerNode && n.Model == f.model && n.MemoryMiB >= f.MemoryMiB && f.accepts(n, f.view)
}

// leaves visits, in order, the leaves of a domain that may have at least count nodes that
// pass, until visit returns false.
func (f *filter) leaves(d *cluster.Domain, count int, visit func(*cluster.Domain) bool) bool {
	if !f.mayHave(d, count) {
		return true
	}
	if len(d.Children()) == 0 {
		return visit(d)
	}
	for _, child := range d.Children() {
		if !f.leaves(child, count, visit) {
			return false
		}
	}
	return true
}

// mayHave is a cheap necessary condition for a domain to have count nodes that pass.
func (f *filter) mayHave(d *cluster.Domain, count int) bool {
	if d.NodesWith(f.view, f.model, f.PerNode) < count {
		return false
	}
	if f.candidates == nil || len(d.Children()) > 0 {
		return true
	}
	for _, index := range d.Indexes() {
		count -= btoi(f.candidates[index])
	}
	return count <= 0
}

// inLeaf visits, in order, the nodes of a leaf that pass, until visit returns false.
func (f *filter) inLeaf(leaf *cluster.Domain, visit func(*cluster.Node) bool) bool {
	indexes := leaf.Indexes()
	for i, n := range leaf.Nodes() {
		if (f.candidates == nil || f.candidates[indexes[i]]) && f.passes(n) && !visit(n) {
			return false
		}
	}
	return true
}

// nodes visits, in topology order, the nodes of a domain that pass, until visit returns false.
func (f *filter) nodes(d *cluster.Domain, visit func(*cluster.Node) bool) {
	f.leaves(d, 1, func(leaf *cluster.Domain) bool { return f.inLeaf(leaf, visit) })
}

// count counts the nodes of a domain that pass, in whole segments. It may stop once it reaches limit.
func (f *filter) count(d *cluster.Domain, segment, limit int) int {
	if f.countsSuffice {
		return d.NodesWith(f.view, f.model, f.PerNode)
	}
	total := 0
	f.leaves(d, segment, func(leaf *cluster.Domain) bool {
		partial := 0
		return f.inLeaf(leaf, func(*cluster.Node) bool {
			partial++
			if partial == segment {
				total += segment
				partial = 0
			}
			return total < limit
		})
	})
	return total
}

// visitSufficient visits the domains of a level that have nodes for all members, until visit returns true. It reports
// whether that happened.
func (pl *Placer) visitSufficient(f filter, level int, visit func(*cluster.Domain) bool) bool {
	return pl.useLaneIndex(&f) >= f.Members && anyDomain(pl.cluster.Root(), level,
		func(d *cluster.Domain) bool { return f.mayHave(d, f.Members) },
		func(d *cluster.Domain) bool { return f.count(d, max(1, f.Segment), f.Members) >= f.Members && visit(d) })
}

// anyDomain reports whether match is true for any domain that is level+1 levels below d. It skips the subtrees for
// which enter returns false.
func anyDomain(d *cluster.Domain, level int, enter, match func(*cluster.Domain) bool) bool {
	if !enter(d) {
		return false
	}
	if level < 0 {
		return match(d)
	}
	for _, child := range d.Children() {
		if anyDomain(child, level-1, enter, match) {
			return true
		}
	}
	return false
}

func always(*cluster.Domain) bool { return true }
