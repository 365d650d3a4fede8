package placement

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Place returns the placement of a whole gang at one size, or nil if it does not fit. It uses the narrowest level
// that has a sufficient domain. Among that level's domains it prefers the earliest end, then the best layout, then
// the fewest free GPUs. Within the domain it prefers the fewest sub-domains and the fullest nodes.
func (pl *Placer) Place(t Timing, size Size) *Result {
	if size.PerNode == 0 || size.Missing != "" || !pl.HasNodes(&size.Request) {
		return nil
	}
	size.Request = pl.RelaxAvoid(size.Request)
	if size.Members == 1 {
		return pl.placeSingle(&t, &size)
	}
	for level := size.Narrowest; level >= size.Require; level-- {
		if pl.options.FirstFit {
			level = size.Require
		}
		pl.choices = pl.choices[:0]
		for _, model := range pl.ModelsFor(size.Request) {
			pl.addDomains(size.Request, pl.newChoice(&t, &size, model, size.Warm), level)
			if warm := t.warmModel(); warm != size.Warm && !size.Parked {
				pl.addDomains(size.Request, pl.newChoice(&t, &size, model, warm), level)
			}
		}
		if len(pl.choices) > 0 {
			p, c := pl.placeInBest(&size.Request, pl.choices)
			return c.result(&t, &size, p)
		}
	}
	return nil
}

// addDomains adds a copy of a choice for each sufficient domain of a level. Only the
// choices that end first are kept.
func (pl *Placer) addDomains(r Request, c choice, level int) {
	if len(pl.choices) > 0 && c.comparedEnd > pl.choices[0].comparedEnd {
		return
	}
	r.Warm = c.warm
	pl.visitSufficient(pl.filter(&r, c.model, cluster.Free), level, func(d *cluster.Domain) bool {
		if len(pl.choices) > 0 && c.comparedEnd < pl.choices[0].comparedEnd {
			pl.choices = pl.choices[:0]
		}
		c.domain = d
		c.first = d.First()
		pl.choices = append(pl.choices, c)
		return false
	})
}

// placeSingle places a gang of one member, for which a node is the narrowest domain.
func (pl *Placer) placeSingle(t *Timing, size *Size) *Result {
	var best choice
	for _, model := range pl.ModelsFor(size.Request) {
		if size.Parked {
			pl.considerBestNode(&best, size.Request, pl.newChoice(t, size, model, size.Warm))
			continue
		}
		if warm := t.warmModel(); warm != "" { // A warm start usually ends first, so trying it first prunes the cold search.
			pl.considerBestNode(&best, size.Request, pl.newChoice(t, size, model, warm))
		}
		pl.considerBestNode(&best, size.Request, pl.newChoice(t, size, model, ""))
	}
	if best.node == nil {
		return nil
	}
	n := best.node
	gpus := slices.MinFunc(best.maskSource()(n, size.PerNode, best.locality), func(a, b cluster.Mask) int {
		return cmp.Compare(n.FaultsOf(a), n.FaultsOf(b))
	})
	return best.result(t, size, gang.Placement{{Node: n.ID, GPUs: gpus.Indexes()}})
}

// considerBestNode finds the best node for choice c, and replaces best if that node is better.
func (pl *Placer) considerBestNode(best *choice, r Request, c choice) {
	if best.node != nil && c.comparedEnd > best.comparedEnd {
		return
	}
	r.Warm = cmp.Or(r.Warm, c.warm)
	f := pl.filter(&r, c.model, cluster.Free)
	if pl.useLaneIndex(&f) == 0 {
		return
	}
	improves := func() bool { return best.node == nil || pl.compare(&c, best) < 0 }
	f.leaves(pl.cluster.Root(), 1, func(leaf *cluster.Domain) bool {
		// Skip the leaf unless a node in it could beat the best so far, judging by the leaf's counts.
		c.domain = leaf
		c.free = r.PerNode
		c.locality = cluster.SameIslandAndNUMA
		c.faults = 0
		c.first = leaf.Indexes()[0]
		for all := leaf.NodesWith(cluster.Free, c.model, c.free); leaf.NodesWith(cluster.Free, c.model, c.free+1) == all; {
			c.free++
		}
		return !improves() || f.inLeaf(leaf, func(n *cluster.Node) bool {
			c.node = n
			c.free = n.Free().Count()
			c.locality = cluster.SameIslandAndNUMA
			c.faults = n.Faults()
			c.first = n.Index()
			if !improves() || c.warm != "" && !n.HasFreeLane(c.selection(r.PerNode)) {
				return true
			}
			for c.locality < cluster.SameNode && !c.fits(n, r.PerNode) {
				c.locality++
			}
			if c.locality == cluster.SameIslandAndNUMA || improves() {
				*best = c
			}
			return true
		})
	})
}

// fits reports whether a member can have k GPUs of a node with the choice's locality.
func (c *choice) fits(n *cluster.Node, k int) bool {
	groups := n.Groups(c.locality, k)
	if c.warm != "" && len(groups) > 1 {
		return len(c.warmMasks(n, k, c.locality)) > 0
	}
	return slices.ContainsFunc(groups, func(group cluster.Mask) bool { return (group & n.Free()).Count() >= k })
}

// choice is a candidate location for a gang: a domain with enough nodes, or a node if the gang has one member.
type choice struct {
	domain      *cluster.Domain
	first       int // the index of the node, or of the domain's first one
	model       string
	warm        string // the model that all members find loaded, or empty
	parked      bool   // members may also find that model in host RAM
	runner      string // the model whose open lanes some members may reuse; empty if that saves no time
	end         int64
	comparedEnd int64 // the expected end without the time to open lanes, by which choices are compared
	// nodes caches the domain's nodes that can each take a member.
	nodes []*cluster.Node

	// These are set only for a node.
	node         *cluster.Node
	free, faults int
	locality     cluster.Locality
}

// newChoice returns a choice without a domain. Opening a lane is too quick to justify fragmenting a domain, so
// choices are compared by their end without it.
func (pl *Placer) newChoice(t *Timing, size *Size, model, warm string) choice {
	start := t.Startup(warm != "")
	left := t.RunTime(*size, model)
	if size.Parked {
		start = t.StartupOn(&size.Request)
	}
	c := choice{model: model, warm: warm, parked: size.Parked, end: t.Now.Add(start + left).UnixNano()}
	c.comparedEnd = c.end
	if pl.options.LaneOpening > 0 {
		c.runner = t.Model
		c.comparedEnd = t.Now.Add(max(t.Startup(true), start-pl.options.LaneOpening) + left).UnixNano()
	}
	return c
}

// selection returns the selector for the choice's warm lanes of k GPUs.
func (c *choice) selection(k int) cluster.Lanes {
	return cluster.Lanes{Pool: cluster.Pool{Model: c.warm, Width: k}, OrParked: c.parked}
}

// result converts a choice and its placement to a Result. It returns nil for a nil choice.
func (c *choice) result(t *Timing, size *Size, p gang.Placement) *Result {
	if c == nil {
		return nil
	}
	return &Result{Members: p, Size: *size, GPU: c.model, Warm: c.warm != "" && !c.parked || t.Load == 0, End: c.end}
}

// compare prefers the earlier end, then the better locality, then the tighter fit.
func (pl *Placer) compare(a, b *choice) int {
	switch {
	case a.comparedEnd != b.comparedEnd:
		return cmp.Compare(a.comparedEnd, b.comparedEnd)
	case a.locality != b.locality:
		return cmp.Compare(a.locality, b.locality)
	case !pl.options.FirstFit:
		if order := a.compareFit(b); order != 0 {
			return order
		}
	}
	if a.first != b.first || b.node == nil {
		return a.first - b.first
	}
	return cmp.Compare(a.warm, b.warm) // On the same node, a warm lane that saves no time comes second.
}

// compareFit prefers fewer free GPUs on the node, then in the enclosing domains from the narrowest up, then fewer
// faults, then open lanes.
func (c *choice) compareFit(b *choice) int {
	if c.free != b.free {
		return c.free - b.free
	}
	for d, o := c.domain, b.domain; d != nil && (d != o || c.model != b.model); d, o = d.Parent, o.Parent {
		if order := d.GPUs(cluster.Free, c.model) - o.GPUs(cluster.Free, b.model); order != 0 {
			return order
		}
	}
	if c.faults != b.faults || c.runner == "" {
		return c.faults - b.faults
	}
	return btoi(b.warm != "") - btoi(c.warm != "")
}
