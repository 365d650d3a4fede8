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
// that have its checkpoint or are reserved for it, and off the nodes that have a window or that it disfavors.
func (c *Chooser) Adjust(placed *placement.Result) *placement.Result {
	if c.Gang.Spec.Warmup {
		return placed
	}
	placed = c.avoidContendedModel(placed)
	placed = c.nearHome(placed)
	placed = c.avoidMaintenance(placed)
	placed = c.heedTenantWindows(placed)
	return c.avoidDisfavored(placed)
}

// avoidDisfavored moves a placement off as many disfavored nodes as the free GPUs allow, worst first. It gives up
// warm lanes and a narrower domain to do so.
func (c *Chooser) avoidDisfavored(placed *placement.Result) *placement.Result {
	if len(c.Gang.Disfavor) == 0 {
		return placed
	}
	anyLanes := placed.Size
	anyLanes.Warm = ""
	anyLanes.Parked = false
	avoided := c.Engine.Placer.RelaxAvoid(anyLanes.Request).Avoid
	uses := func(placed *placement.Result, nodes []string) bool {
		return slices.ContainsFunc(placed.Members, func(m gang.Member) bool { return slices.Contains(nodes, m.Node) })
	}
	for _, id := range c.Gang.Disfavor {
		candidate := anyLanes
		candidate.Avoid = append(slices.Clone(avoided), id)
		if uses(placed, candidate.Avoid) {
			other := c.fit(candidate)
			if other == nil || uses(other, candidate.Avoid) {
				continue
			}
			placed = other
			other.Size = anyLanes
		}
		avoided = candidate.Avoid
	}
	return placed
}

// avoidContendedModel moves a start to another GPU model if pending gangs need the first model and cannot use the other.
func (c *Chooser) avoidContendedModel(placed *placement.Result) *placement.Result {
	e := c.Engine
	if len(e.Cluster.Models()) < 2 || e.Config.Policy.Arrival {
		return placed
	}
	shortage := func(model, instead string) int {
		gpus := placed.Size.GPUs() - e.Cluster.Root().GPUs(cluster.Free, model)
		for _, t := range e.Tiers {
			for _, class := range t.ShapeClasses {
				models := e.UsableModels(class.Shape)
				gpus += class.RequestedGPUs * btoi(slices.Contains(models, model) && !slices.Contains(models, instead))
			}
		}
		return max(0, gpus)
	}
	limit := reservation.After(placed.End, time.Duration((contract.MuchFaster-1)*float64(placed.End-e.Now.UnixNano())))
	for _, model := range e.UsableModels(c.Gang.Shape) {
		if model == placed.GPU || shortage(model, placed.GPU) >= shortage(placed.GPU, model) {
			continue
		}
		size := placed.Size
		mark := e.Cluster.Mark()
		size.GPU = model
		c.Evictions.HideForbidden(&size)
		other := c.fit(size)
		e.Cluster.Rollback(mark)
		if other != nil && other.End <= limit {
			other.Size.GPU = placed.Size.GPU
			placed = other
		}
	}
	return placed
}
