package place

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// DeclinesFreeGPUs reports whether one of a tier's gangs could start on unreserved GPUs, but waits to avoid a model
// load. A gang does not count if its warm lanes will be free before that load would end. If the result is true, the
// lower tiers must wait as well, or they would start before that gang.
func DeclinesFreeGPUs(p *order.Pass, t *state.Tier) bool {
	e := p.Engine
	if e.Cluster.GPUs(cluster.Free) == 0 || !e.Models.PricesLoads() {
		return false
	}
	defer e.Cluster.Rollback(e.Cluster.Mark())
	e.Calendar.HideReserved(reservation.Never)
	for _, c := range t.ShapeClasses {
		if !c.Shape.LoadMatters || c.RequestedGPUs == 0 || !e.Shapes.FitsFree(c.Shape.Sizes) {
			continue
		}
		for _, q := range c.Subqueues {
			if slices.ContainsFunc(q.All()[:min(len(q.All()), contract.MaxLookahead)], func(pending *state.Pending) bool { return declines(p, pending) }) {
				return true
			}
		}
	}
	return false
}

func declines(p *order.Pass, pending *state.Pending) bool {
	e := p.Engine
	if r := pending.Reservation; e.Calendar.Has(r) && r.Start < e.Now.Add(pending.Shape.Load).UnixNano() {
		return false
	}
	if _, queued := QueuedWarmStart(e, pending); queued || !admit.Runnable(e, pending) {
		return false
	}
	defer e.Cluster.Rollback(e.Cluster.Mark())
	e.Calendar.HideWindows(protect.AccessOf(e, pending), e.SpanUntil(e.Now.Add(pending.Shape.Load+pending.MinRunTime).UnixNano()))
	return e.Shapes.FitsFree(admit.AllowedSizes(pending))
}
