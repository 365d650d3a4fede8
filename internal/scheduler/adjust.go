package scheduler

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// adjust moves a start away from the GPUs that other gangs need, and from the gang's disfavored nodes.
func (c *chooser) adjust(f *placement.Result) *placement.Result {
	if c.gang.Spec.Warmup {
		return f
	}
	return c.avoidDisfavored(c.leaveWanted(f))
}

// avoidDisfavored leaves as many disfavored nodes as free GPUs allow, worst first. It gives
// up warm lanes and a narrower domain for that.
func (c *chooser) avoidDisfavored(f *placement.Result) *placement.Result {
	if len(c.gang.Disfavor) == 0 {
		return f
	}
	size := f.Size
	size.Warm, size.Parked = "", false
	avoided := c.e.placer.Relax(size.Request).Avoid
	uses := func(f *placement.Result, nodes []string) bool {
		return slices.ContainsFunc(f.Members, func(m gang.Member) bool { return slices.Contains(nodes, m.Node) })
	}
	for _, id := range c.gang.Disfavor {
		z := size
		if z.Avoid = append(slices.Clone(avoided), id); uses(f, z.Avoid) {
			other := c.fit(z)
			if other == nil || uses(other, z.Avoid) {
				continue
			}
			f, other.Size = other, size
		}
		avoided = z.Avoid
	}
	return f
}
