package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// victimsOverdueAt returns when a plan's owner stops waiting for its victims' GPUs and may start elsewhere. That is
// one load time after the end of the grace period. The extra time allows for an owner that chose the victims for
// their warm lanes.
func victimsOverdueAt(p *state.Plan, pending *state.Pending) time.Time {
	return p.GraceEnd.Add(pending.Shape.Load)
}

// bypassLateVictim starts one of a tier's preemptors on other free GPUs if its victims are slow to exit or cannot
// exit. It runs after the pass has evaluated the tier's gangs, so that it respects their reservations. After a start,
// the caller must begin a new pass, which drops the plan's reservation.
func (p passRunner) bypassLateVictim(t *state.Tier) (started bool) {
	e := p.Engine
	for _, plan := range e.Plans.All {
		pending := e.Queue.ByID[plan.Owner]
		if pending == nil || pending.Tier != t || pending.Plan != plan || e.Now.Before(victimsOverdueAt(plan, pending)) || admit.AwaitsQuota(plan) {
			continue
		}
		if target := p.placeElsewhere(plan, pending); target != nil {
			e.Plans.Remove(plan, pending)
			p.startGang(pending, target, plan.Phase)
			return true
		}
	}
	return false
}

// placeElsewhere places a plan's owner at its planned size on free, unreserved GPUs. It returns nil if the owner does not fit.
func (p passRunner) placeElsewhere(plan *state.Plan, pending *state.Pending) *placement.Result {
	sizes := slices.DeleteFunc(slices.Clone(pending.Sizes), func(size placement.Size) bool { return size.GPUs() != plan.Target.Size.GPUs() })
	if !p.Engine.Shapes.FitsFree(sizes) {
		return nil
	}
	c := place.NewChooser(p.Pass, pending, plan.Phase)
	c.Sizes = sizes
	c.EachSize(true, place.Anywhere, c.OfferStart)
	if c.Best == nil {
		return nil
	}
	return c.Adjust(c.Best.Target)
}
