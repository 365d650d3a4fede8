package placement

import (
	"cmp"
	"math/big"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// maxMasks limits the sets of GPU indexes that are tried for a gang whose members are smaller than a node. A node
// with 8 GPUs has at most 70 sets of one size. If the limit is reached, members may get different GPU indexes
// although the same ones were free on every node.
const maxMasks = 128

// layout is a preference for the GPUs of members that are smaller than a node. If rail is set, every member must have
// the same GPU indexes, and so the same network rails. locality applies within each node.
type layout struct {
	rail     bool
	locality cluster.Locality
}

// layouts lists the layouts, best first. One NVLink island matters most, then equal rails, then one NUMA node. The
// last layout accepts any GPUs.
var layouts = []layout{
	{true, cluster.SameIslandAndNUMA}, {true, cluster.SameIsland}, {false, cluster.SameIslandAndNUMA}, {false, cluster.SameIsland},
	{true, cluster.SameNUMA}, {true, cluster.SameNode}, {false, cluster.SameNUMA}, {false, cluster.SameNode},
}

// placeInBest places the request in one of the domains that have enough nodes. It uses the best layout that any of
// them allows, and the best domain that allows that layout.
func (pl *Placer) placeInBest(r *Request, found []choice) (gang.Placement, *choice) {
	best := &found[0]
	for i := range found {
		if pl.compare(&found[i], best) < 0 {
			best = &found[i]
		}
	}
	// The best domain usually allows the best layout, which saves sorting the others.
	if p := pl.placeIn(best, r, layouts[0]); p != nil {
		return p, best
	}
	slices.SortStableFunc(found, func(a, b choice) int { return pl.compare(&a, &b) })
	for _, want := range layouts {
		for i := range found {
			if p := pl.placeIn(&found[i], r, want); p != nil {
				return p, &found[i]
			}
		}
	}
	return nil, nil
}

// placeIn places the request in one sufficient domain. It returns nil if the layout is impossible there.
func (pl *Placer) placeIn(c *choice, r *Request, want layout) gang.Placement {
	if c.nodes == nil {
		own := *r
		own.Warm = c.warm
		c.nodes = pl.Eligible(c.domain, own, c.model, cluster.Free)
		if r.Segment > 0 {
			c.nodes = wholeSegments(c.nodes, r.Segment)
		}
	}
	return c.place(r, want)
}

func (c *choice) place(r *Request, want layout) gang.Placement {
	if !want.rail {
		return c.anyIndexes(r, want.locality)
	}
	p := c.onOneRail(r, c.masks(r.PerNode, want.locality, c.maskSource()), want.locality)
	if p == nil && c.warm == "" {
		p = c.onOneRail(r, c.masks(r.PerNode, want.locality, allMasks), want.locality)
	}
	return p
}

// maskSource returns candidate sets of k free GPUs on a node, best first.
type maskSource func(n *cluster.Node, k int, l cluster.Locality) []cluster.Mask

// maskSource returns the source of the preferred GPU sets for a choice.
func (c *choice) maskSource() maskSource {
	if c.warm != "" {
		return c.warmMasks
	}
	return preferredMasks
}

// warmMasks is the maskSource for a node's free warm lanes.
func (c *choice) warmMasks(n *cluster.Node, k int, l cluster.Locality) []cluster.Mask {
	return slices.DeleteFunc(n.FreeLanes(c.selection(k)), func(m cluster.Mask) bool { return !n.HasLocality(l, m) })
}

// onOneRail searches masks for a set of GPU indexes that is free on enough nodes, so that rank i of each member is on
// the same rail.
func (c *choice) onOneRail(r *Request, masks []cluster.Mask, l cluster.Locality) gang.Placement {
	var best []*cluster.Node
	var bestMask cluster.Mask
	for _, mask := range masks {
		fit := keepIf(c.nodes, func(n *cluster.Node) bool {
			return n.Free().Has(mask) && n.HasLocality(l, mask) && (c.warm == "" || n.IsLane(c.selection(r.PerNode), mask))
		})
		if r.Segment > 0 {
			fit = wholeSegments(fit, r.Segment)
		}
		if len(fit) < r.Members {
			continue
		}
		picked := pickNodes(c.domain, fit, r.Members, c.hasOpenLane(func(*cluster.Node) cluster.Mask { return mask }))
		if best == nil || compactness(picked, mask).compare(compactness(best, bestMask)) < 0 {
			best = picked
			bestMask = mask
		}
	}
	if best == nil {
		return nil
	}
	return membersOn(best, func(*cluster.Node) cluster.Mask { return bestMask })
}

// anyIndexes places the members without requiring the same GPU indexes on every node.
func (c *choice) anyIndexes(r *Request, l cluster.Locality) gang.Placement {
	from := c.maskSource()
	best := func(n *cluster.Node) cluster.Mask {
		for _, m := range from(n, r.PerNode, l) {
			return m
		}
		return 0
	}
	fit := keepIf(c.nodes, func(n *cluster.Node) bool { return best(n) != 0 })
	if r.Segment > 0 {
		fit = wholeSegments(fit, r.Segment)
	}
	if len(fit) < r.Members {
		return nil
	}
	return membersOn(pickNodes(c.domain, fit, r.Members, c.hasOpenLane(best)), best)
}

// hasOpenLane returns a predicate for the nodes on which a member would reuse a running runner. It returns nil if
// that saves no time.
func (c *choice) hasOpenLane(gpus func(*cluster.Node) cluster.Mask) func(*cluster.Node) bool {
	if c.runner == "" {
		return nil
	}
	return func(n *cluster.Node) bool { return n.Warm(c.runner, gpus(n)) }
}

func membersOn(nodes []*cluster.Node, gpus func(*cluster.Node) cluster.Mask) gang.Placement {
	p := make(gang.Placement, len(nodes))
	for i, n := range nodes {
		p[i] = gang.Member{Node: n.ID, GPUs: gpus(n).Indexes()}
	}
	return p
}

// masks returns the distinct sets of k GPUs that the source yields for the choice's nodes.
func (c *choice) masks(k int, l cluster.Locality, source maskSource) []cluster.Mask {
	var out []cluster.Mask
	for i, n := range c.nodes {
		if i > 0 && sameMasks(c.nodes[i-1], n, k, l) && (c.warm == "" || n.Free().Count() == k) {
			continue
		}
		for _, m := range source(n, k, l) {
			if len(out) < maxMasks && !slices.Contains(out, m) {
				out = append(out, m)
			}
		}
	}
	return out
}

// sameMasks reports whether two nodes have the same sets of free GPUs.
func sameMasks(a, b *cluster.Node, k int, l cluster.Locality) bool {
	return a.Free() == b.Free() && a.Faults() == 0 && b.Faults() == 0 && slices.Equal(a.Groups(l, k), b.Groups(l, k))
}

// preferredMasks returns sets of k free GPUs on a node, best first. Sets with fewer faults come first. Ties go to the
// locality group with the fewest free GPUs, and then to aligned blocks.
func preferredMasks(n *cluster.Node, k int, l cluster.Locality) []cluster.Mask {
	var out []cluster.Mask
	for _, piece := range freeGroups(n, k, l) {
		for at := 0; piece>>at != 0; at += k {
			if block := piece >> at & (1<<k - 1); block.Count() == k {
				out = append(out, block<<at)
			}
		}
		out = append(out, piece.Lowest(k))
	}
	if n.Faults() > 0 {
		slices.SortStableFunc(out, func(a, b cluster.Mask) int { return cmp.Compare(n.FaultsOf(a), n.FaultsOf(b)) })
	}
	return out
}

// allMasks returns all sets of k free GPUs on a node, up to maxMasks.
func allMasks(n *cluster.Node, k int, l cluster.Locality) []cluster.Mask {
	var out []cluster.Mask
	var grow func(chosen, rest cluster.Mask, missing int)
	grow = func(chosen, rest cluster.Mask, missing int) {
		if missing == 0 {
			out = append(out, chosen)
			return
		}
		for ; rest.Count() >= missing && len(out) < maxMasks; rest &= rest - 1 {
			low := rest.Lowest(1)
			grow(chosen|low, rest&^low, missing-1)
		}
	}
	for _, piece := range freeGroups(n, k, l) {
		grow(0, piece, k)
	}
	return out
}

// freeGroups returns the free GPUs of each locality group that has at least k. Groups in the island with the fewest
// free GPUs come first, and then the smallest.
func freeGroups(n *cluster.Node, k int, l cluster.Locality) []cluster.Mask {
	var out []cluster.Mask
	for _, group := range n.Groups(l, k) {
		if piece := group & n.Free(); piece.Count() >= k {
			out = append(out, piece)
		}
	}
	slices.SortStableFunc(out, func(a, b cluster.Mask) int {
		return cmp.Or(freeInIslands(n, a)-freeInIslands(n, b), a.Count()-b.Count())
	})
	return out
}

// freeInIslands counts the free GPUs of the NVLink islands that a set of GPUs touches.
func freeInIslands(n *cluster.Node, piece cluster.Mask) (free int) {
	for _, island := range n.Islands() {
		if island&piece != 0 {
			free += (island & n.Free()).Count()
		}
	}
	return free
}

func keepIf(nodes []*cluster.Node, keep func(*cluster.Node) bool) []*cluster.Node {
	out := make([]*cluster.Node, 0, len(nodes))
	for _, n := range nodes {
		if keep(n) {
			out = append(out, n)
		}
	}
	return out
}

// spread measures how compact a set of nodes is. Lower is better: first the leaves that it spans, then the free GPUs
// on its nodes, then the faults of the chosen GPUs.
type spread struct{ leaves, free, faults int }

func compactness(nodes []*cluster.Node, taken cluster.Mask) spread {
	var s spread
	last := ""
	for _, n := range nodes {
		if leaf := leafOf(n); s.leaves == 0 || leaf != last {
			s.leaves++
			last = leaf
		}
		s.free += n.Free().Count()
		s.faults += n.FaultsOf(taken)
	}
	return s
}

func (s spread) compare(o spread) int {
	return cmp.Or(cmp.Compare(s.leaves, o.leaves), cmp.Compare(s.free, o.free), cmp.Compare(s.faults, o.faults))
}

func leafOf(n *cluster.Node) string {
	if len(n.Domains) == 0 {
		return ""
	}
	return n.Domains[len(n.Domains)-1]
}

// pickNodes chooses want nodes from fit, which must all be in d, and returns them in rank order. It uses as few
// sub-domains as possible, and leaves the fewest nodes unused in them. Within a leaf it prefers the fewest free GPUs,
// then the fewest faults, and then nodes for which ready returns true.
func pickNodes(d *cluster.Domain, fit []*cluster.Node, want int, ready func(*cluster.Node) bool) []*cluster.Node {
	if len(d.Children()) == 0 {
		chosen := slices.Clone(fit)
		slices.SortStableFunc(chosen, func(a, b *cluster.Node) int {
			order := cmp.Or(cmp.Compare(a.Free().Count(), b.Free().Count()), cmp.Compare(a.Faults(), b.Faults()))
			if order == 0 && ready != nil {
				order = cmp.Compare(btoi(ready(b)), btoi(ready(a)))
			}
			return cmp.Or(order, cmp.Compare(a.Index(), b.Index()))
		})
		chosen = chosen[:want]
		slices.SortFunc(chosen, func(a, b *cluster.Node) int { return a.Index() - b.Index() })
		return chosen
	}
	var out []*cluster.Node
	for _, part := range fewestParts(split(d, fit), want) {
		n := min(want-len(out), len(part.nodes))
		out = append(out, pickNodes(part.domain, part.nodes, n, ready)...)
	}
	return out
}

// part is a sub-domain with its candidate nodes.
type part struct {
	domain *cluster.Domain
	nodes  []*cluster.Node
}

// split groups nodes of d, which must be in topology order, by sub-domain.
func split(d *cluster.Domain, fit []*cluster.Node) []part {
	var out []part
	for _, child := range d.Children() {
		n := 0
		for n < len(fit) && child.Contains(fit[n]) {
			n++
		}
		if n > 0 {
			out = append(out, part{child, fit[:n]})
		}
		fit = fit[n:]
	}
	return out
}

// fewestParts chooses the fewest parts that together have want nodes. Among such sets it minimizes the unused nodes,
// and prefers earlier parts of equal size. The result keeps the order of parts.
func fewestParts(parts []part, want int) []part {
	groups := bySize(parts)
	n, limit := 0, 0
	for _, g := range groups {
		for range g {
			if limit < want {
				n++
				limit += len(g[0].nodes)
			}
		}
	}
	chosen := smallestSum(groups, n, want, limit)
	slices.SortFunc(chosen, func(a, b part) int { return a.domain.First() - b.domain.First() })
	return chosen
}

// bySize groups the parts by their number of nodes, largest first.
func bySize(parts []part) [][]part {
	sorted := slices.Clone(parts)
	slices.SortStableFunc(sorted, func(a, b part) int { return cmp.Compare(len(b.nodes), len(a.nodes)) })
	var out [][]part
	for start, i := 0, 1; start < len(sorted); i++ {
		if i == len(sorted) || len(sorted[i].nodes) != len(sorted[start].nodes) {
			out = append(out, sorted[start:i])
			start = i
		}
	}
	return out
}

// smallestSum chooses n parts whose total number of nodes is the smallest that is at least want. The caller
// guarantees that a total of limit is reachable.
func smallestSum(groups [][]part, n, want, limit int) []part {
	table := reachableSums(groups, n)
	for want < limit && table[0][n].Bit(want) == 0 {
		want++
	}
	var chosen []part
	for i, g := range groups {
		size := len(g[0].nodes)
		for k := min(len(g), n, want/size); k >= 0; k-- {
			if table[i+1][n-k].Bit(want-k*size) == 1 {
				chosen = append(chosen, g[:k]...)
				n -= k
				want -= k * size
				break
			}
		}
	}
	return chosen
}

// reachableSums returns a subset-sum table. Bit s of table[i][c] is set if c parts from groups[i:] have s nodes in total.
func reachableSums(groups [][]part, n int) [][]big.Int {
	table := make([][]big.Int, len(groups)+1)
	var shifted big.Int
	for i := len(groups); i >= 0; i-- {
		table[i] = make([]big.Int, n+1)
		if i == len(groups) {
			table[i][0].SetInt64(1)
			continue
		}
		for c := range table[i] {
			for k := range min(len(groups[i]), c) + 1 {
				table[i][c].Or(&table[i][c], shifted.Lsh(&table[i+1][c-k], uint(k*len(groups[i][0].nodes))))
			}
		}
	}
	return table
}
