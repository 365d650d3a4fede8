package placement

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Place finds the placement of a whole gang at one size: on the narrowest level
// with a domain that suffices, where it ends first; of such domains the one with
// the least room, in it the fewest sub-domains and the fullest nodes. A better
// aim goes before less room, and never before an earlier end.
func (pl *Placer) Place(t Timing, z Size) *Result {
	if z.PerNode == 0 || z.Missing != "" {
		return nil
	}
	if !pl.HasNodes(&z.Request) {
		return nil
	}
	z.Request = pl.Relax(z.Request)
	if z.Members == 1 {
		return pl.soonest(t, z, pl.singleNodes(z.Request, t.warmModel()))
	}
	for level := z.Narrowest; level >= z.Require; level-- {
		if pl.options.FirstFit {
			level = z.Require
		}
		var found []*choice
		for _, model := range pl.ModelsFor(z.Request) {
			for _, d := range pl.sufficient(z.Request, model, level, cluster.Free) {
				found = append(found, &choice{domain: d, model: model, warm: z.Warm})
			}
			if warm := t.warmModel(); warm != z.Warm {
				r := z.Request
				r.Warm = warm
				for _, d := range pl.sufficient(r, model, level, cluster.Free) {
					found = append(found, &choice{domain: d, model: model, warm: warm})
				}
			}
		}
		if len(found) > 0 {
			return pl.soonest(t, z, found)
		}
	}
	return nil
}

// soonest places a gang inside one of the domains in which it ends first. To open a
// lane takes too little to break up a domain for it: of what is equal else, a gang has
// what is warm.
func (pl *Placer) soonest(t Timing, z Size, choices []*choice) *Result {
	for _, c := range choices {
		start, left := t.Startup(c.warm != ""), t.RunTime(z, c.model)
		c.end = t.Now.Add(start + left).UnixNano()
		c.opened = c.end
		if pl.options.LaneOpening > 0 {
			c.runner = t.Model
			c.opened = t.Now.Add(max(t.Startup(true), start-pl.options.LaneOpening) + left).UnixNano()
		}
	}
	for len(choices) > 0 {
		same := soonestFirst(choices)
		if p, c := pl.within(z.Request, choices[:same]); p != nil {
			return &Result{Members: p, Size: z, GPU: c.model, Warm: c.warm != "" || t.Load == 0, End: c.end}
		}
		choices = choices[same:]
	}
	return nil
}

// soonestFirst puts those in front that would be over first, and counts them. There are
// thousands of choices, and mostly one of these will do.
func soonestFirst(choices []*choice) int {
	least := slices.MinFunc(choices, func(a, b *choice) int { return cmp.Compare(a.opened, b.opened) }).opened
	same := 0
	for i, c := range choices {
		if c.opened == least {
			choices[same], choices[i] = c, choices[same]
			same++
		}
	}
	return same
}

// singleNodes lists the nodes that would do for a gang of one member: a node is
// the narrowest domain. The list is good until the next call.
func (pl *Placer) singleNodes(r Request, warm string) []*choice {
	pl.singles, pl.choices, pl.alone = pl.singles[:0], pl.choices[:0], pl.alone[:0]
	for _, model := range pl.ModelsFor(r) {
		before := len(pl.alone)
		pl.alone = appendEligible(pl.alone, pl.cluster.Root(), r, model, cluster.Free)
		all := pl.alone[before:]
		var cold, hot *cluster.Node // the last ones listed; an equal node after them cannot win
		for i, n := range all {
			one := choice{domain: pl.Leaf(n), model: model, node: n, nodes: all[i : i+1 : i+1]}
			if cold == nil || !interchangeable(cold, n) {
				pl.singles, cold = append(pl.singles, one), n
			}
			if hot != nil && n.Free().Count() == r.PerNode && interchangeable(hot, n) {
				continue
			}
			if warm != "" && n.HasWarm(warm, r.PerNode) {
				one.warm, hot = warm, n
				pl.singles = append(pl.singles, one)
			}
		}
	}
	for i := range pl.singles {
		pl.choices = append(pl.choices, &pl.singles[i])
	}
	return pl.choices
}

// choice is a domain that suffices, or a node in it that does.
type choice struct {
	domain *cluster.Domain
	model  string
	node   *cluster.Node
	warm   string // the model that all its members find in memory
	runner string // the model of which some may find a runner that is up; "" where that saves nothing
	end    int64
	opened int64 // the end, if all lanes were open
	// nodes are those that could each take a member, once they were asked for.
	nodes []*cluster.Node
}

// compare prefers less free room, then less in the enclosing domain, level by
// level upward, then the fewest faults, runners that are up, and the order of the nodes.
func (c *choice) compare(b *choice) int {
	if c.node != nil && b.node != nil {
		if by := cmp.Compare(c.node.Free().Count(), b.node.Free().Count()); by != 0 {
			return by
		}
	}
	for d, o := c.domain, b.domain; d != nil && o != nil; d, o = d.Parent, o.Parent {
		if d == o && c.model == b.model {
			break
		}
		if by := cmp.Compare(d.GPUs(cluster.Free, c.model), o.GPUs(cluster.Free, b.model)); by != 0 {
			return by
		}
	}
	ready := 0
	if c.runner != "" {
		ready = cmp.Compare(btoi(b.warm != ""), btoi(c.warm != ""))
	}
	if c.node != nil && b.node != nil {
		return cmp.Or(cmp.Compare(c.node.Faults(), b.node.Faults()), ready, cmp.Compare(c.node.Index(), b.node.Index()))
	}
	return cmp.Or(ready, cmp.Compare(c.domain.First(), b.domain.First()))
}

// interchangeable reports whether a member has the same options on two nodes.
func interchangeable(a, b *cluster.Node) bool {
	return SameLeaf(a, b) && a.Free() == b.Free() && a.Faults() == 0 && b.Faults() == 0 && slices.Equal(a.Islands(), b.Islands())
}
