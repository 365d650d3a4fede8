package place

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// Adjust improves the placement of a start. It moves the gang off a GPU model that other gangs need, toward the nodes
// that have its checkpoint, and off its disfavored nodes.
func (c *Chooser) Adjust(f *placement.Result) *placement.Result {
	if c.Gang.Spec.Warmup {
		return f
	}
	return c.avoidDisfavored(c.nearHome(c.avoidContendedModel(f)))
}

// avoidDisfavored moves a placement off as many disfavored nodes as the free GPUs allow, worst first. It gives up
// warm lanes and a narrower domain to do so.
func (c *Chooser) avoidDisfavored(f *placement.Result) *placement.Result {
	if len(c.Gang.Disfavor) == 0 {
		return f
	}
	size := f.Size
	size.Warm = ""
	size.Parked = false
	avoided := c.Engine.Placer.RelaxAvoid(size.Request).Avoid
	uses := func(f *placement.Result, nodes []string) bool {
		return slices.ContainsFunc(f.Members, func(m gang.Member) bool { return slices.Contains(nodes, m.Node) })
	}
	for _, id := range c.Gang.Disfavor {
		z := size
		z.Avoid = append(slices.Clone(avoided), id)
		if uses(f, z.Avoid) {
			other := c.fit(z)
			if other == nil || uses(other, z.Avoid) {
				continue
			}
			f = other
			other.Size = size
		}
		avoided = z.Avoid
	}
	return f
}

// avoidContendedModel moves a start to another GPU model if pending gangs need the first model and cannot use the other.
func (c *Chooser) avoidContendedModel(f *placement.Result) *placement.Result {
	e := c.Engine
	if len(e.Cluster.Models()) < 2 || e.Config.Policy.Arrival {
		return f
	}
	shortage := func(model, instead string) int {
		gpus := f.Size.GPUs() - e.Cluster.Root().GPUs(cluster.Free, model)
		for _, t := range e.Tiers {
			for _, class := range t.Classes {
				models := e.UsableModels(class.Shape)
				gpus += class.GPUs * btoi(slices.Contains(models, model) && !slices.Contains(models, instead))
			}
		}
		return max(0, gpus)
	}
	limit := reservation.After(f.End, time.Duration((contract.MuchFaster-1)*float64(f.End-e.Now.UnixNano())))
	for _, model := range e.UsableModels(c.Gang.Shape) {
		if model == f.GPU || shortage(model, f.GPU) >= shortage(f.GPU, model) {
			continue
		}
		z := f.Size
		mark := e.Cluster.Mark()
		z.GPU = model
		c.Lanes.HideForbidden(&z)
		other := c.fit(z)
		e.Cluster.Rollback(mark)
		if other != nil && other.End <= limit {
			other.Size.GPU = f.Size.GPU
			f = other
		}
	}
	return f
}
