package placement

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// LargestNode returns the number of GPUs on the largest node of a model that the gang may use, or 0 if there is no such node.
func (pl *Placer) LargestNode(s *gang.Spec) int {
	largest := 0
	for _, model := range pl.ModelsFor(Request{GPU: s.GPU}) {
		for k := cluster.MaxGPUsPerNode; k > largest; k-- {
			if pl.cluster.Root().NodesWith(cluster.Total, model, k) > 0 {
				largest = k
			}
		}
	}
	return largest
}

// ModelsFor returns the cluster's GPU models that match a request. If none does, it returns the requested name.
func (pl *Placer) ModelsFor(r Request) []string {
	all := pl.cluster.Models()
	if r.GPU == "" {
		return all
	}
	var matching []string
	for i, model := range all {
		switch {
		case !gpumodel.Matches(r.GPU, model):
		case matching == nil:
			matching = all[i : i+1 : i+1] // Usually only one model matches, and this slice needs no allocation.
		default:
			matching = append(matching, model)
		}
	}
	if matching == nil {
		return []string{r.GPU}
	}
	return matching
}

// EverFits reports whether the cluster could run the request if all nodes were healthy and idle.
func (pl *Placer) EverFits(r Request) bool {
	return pl.Fits(r.withoutAvoid().unrestricted(), cluster.Total)
}

// CouldRun reports whether the currently usable nodes could run the request if they were idle.
func (pl *Placer) CouldRun(r Request) bool {
	return r.PerNode > 0 && pl.Fits(r.withoutAvoid(), cluster.Usable)
}

// Fits reports whether some domain of the required level has enough nodes for the request in a view.
func (pl *Placer) Fits(r Request, v cluster.View) bool {
	if r.Missing != "" {
		return false
	}
	for _, model := range pl.ModelsFor(r) {
		if pl.cluster.Root().NodesWith(v, model, r.PerNode) < r.Members {
			continue
		}
		if f := pl.filter(&r, model, v); f.countsSuffice && r.Require < 0 || pl.visitSufficient(f, r.Require, always) {
			return true
		}
	}
	return false
}

// RelaxAvoid clears the request's Avoid list if the gang could not run without those nodes, even after a download to others.
func (pl *Placer) RelaxAvoid(r Request) Request {
	if len(r.Avoid) > 0 && !pl.Fits(r.AfterTransfers(), cluster.Usable) {
		r.Avoid = nil
	}
	return r
}

// Leaf returns the domain of the narrowest level that the node is in.
func (pl *Placer) Leaf(n *cluster.Node) *cluster.Domain {
	if levels := len(pl.cluster.Levels()); levels > 0 {
		return n.Domain(levels - 1)
	}
	return pl.cluster.Root()
}

// CountsSuffice reports whether the domains' node counts alone decide if the request fits, so that no node needs to
// be examined.
func (pl *Placer) CountsSuffice(r *Request, model string) bool {
	return r.Warm == "" && r.Segment == 0 && len(r.Avoid) == 0 && len(r.Home) == 0 && !r.Within.Restricts() &&
		(!r.NoSpot || pl.cluster.SpotNodes() == 0) && (r.MemoryMiB == 0 || r.MemoryMiB <= pl.cluster.LeastMemory(model)) && !pl.ResourceLimited(r, model)
}

// ResourceLimited reports whether nodes may run out of CPU or memory for the request before they run out of GPUs.
func (pl *Placer) ResourceLimited(r *Request, model string) bool {
	return r.Need != gang.Need{} && (pl.cluster.Tight(model) > 0 || !pl.cluster.CoversNeed(r.Need, r.PerNode))
}

// wholeSegments trims the nodes of each leaf to a multiple of the segment size. It drops the nodes with the most free GPUs.
func wholeSegments(fit []*cluster.Node, segment int) []*cluster.Node {
	var out []*cluster.Node
	for len(fit) > 0 {
		n := 1
		for n < len(fit) && SameLeaf(fit[n], fit[0]) {
			n++
		}
		leaf := slices.Clone(fit[:n])
		slices.SortStableFunc(leaf, func(a, b *cluster.Node) int {
			return cmp.Or(cmp.Compare(a.Free().Count(), b.Free().Count()), cmp.Compare(a.Faults(), b.Faults()))
		})
		leaf = leaf[:n/segment*segment]
		slices.SortFunc(leaf, func(a, b *cluster.Node) int { return cmp.Compare(a.Index(), b.Index()) })
		out = append(out, leaf...)
		fit = fit[n:]
	}
	return out
}

// SameLeaf reports whether two nodes are in the same domain of the narrowest level.
func SameLeaf(a, b *cluster.Node) bool {
	last := len(a.Domains) - 1
	return last < 0 || a.Domain(last) == b.Domain(last)
}

// Descend calls visit for each domain of a level below d. currentLevel is the level of d, which is -1 for the root.
// Descend skips the subtrees for which enter returns false.
func (pl *Placer) Descend(d *cluster.Domain, currentLevel, level int, enter func(*cluster.Domain) bool, visit func(*cluster.Domain)) {
	if !enter(d) {
		return
	}
	if currentLevel == level {
		visit(d)
		return
	}
	for _, child := range d.Children() {
		pl.Descend(child, currentLevel+1, level, enter, visit)
	}
}

// Eligible lists the nodes of a domain that could each take a member.
func (pl *Placer) Eligible(d *cluster.Domain, r Request, model string, v cluster.View) []*cluster.Node {
	f := pl.filter(&r, model, v)
	limit := d.NodesWith(v, model, r.PerNode)
	if d.Parent == nil { // For a domain other than the root, useLaneIndex costs more than it saves.
		limit = pl.useLaneIndex(&f)
	}
	out := make([]*cluster.Node, 0, limit)
	f.nodes(d, func(n *cluster.Node) bool {
		out = append(out, n)
		return true
	})
	return out
}

// InSegments trims a placement's members in each leaf to a multiple of the segment size.
func (pl *Placer) InSegments(p gang.Placement, segment int) gang.Placement {
	var out gang.Placement
	for len(p) > 0 {
		n := 1
		for n < len(p) && SameLeaf(pl.cluster.Node(p[n].Node), pl.cluster.Node(p[0].Node)) {
			n++
		}
		out = append(out, p[:n/segment*segment]...)
		p = p[n:]
	}
	return out
}

// LevelOf returns the narrowest level at which one domain contains all members, or -1 if only the whole cluster does.
func (pl *Placer) LevelOf(p gang.Placement) int {
	level := len(pl.cluster.Levels()) - 1
	first := pl.cluster.Node(p[0].Node)
	for ; level >= 0; level-- {
		if !slices.ContainsFunc(p, func(m gang.Member) bool { return pl.cluster.Node(m.Node).Domain(level) != first.Domain(level) }) {
			break
		}
	}
	return level
}

// HasNodes reports whether enough nodes have enough free GPUs, ignoring other constraints.
func (pl *Placer) HasNodes(r *Request) bool {
	for _, gpu := range pl.cluster.Models() {
		if gpumodel.Matches(r.GPU, gpu) && pl.cluster.Root().NodesWith(cluster.Free, gpu, r.PerNode) >= r.Members {
			return true
		}
	}
	return false
}
