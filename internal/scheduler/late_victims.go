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
func lateAt(p *state.Plan, w *state.Pending) time.Time { return p.By.Add(w.Shape.Load) }

// bypassLateVictim starts one of a tier's preemptors on other free GPUs if its victims are slow to exit or cannot
// exit. It runs after the pass has evaluated the tier's gangs, so that it respects their reservations. After a start,
// the caller must begin a new pass, which drops the plan's reservation.
func (p driver) bypassLateVictim(t *state.Tier) (started bool) {
	e := p.Engine
	for _, late := range e.Plans.All {
		w := e.Queue.ByID[late.Owner]
		if w == nil || w.Tier != t || w.Plan != late || e.Now.Before(lateAt(late, w)) || admit.AwaitsQuota(late) {
			continue
		}
		if target := p.placeElsewhere(late, w); target != nil {
			e.Plans.Remove(late, w)
			p.launch(w, target, late.Phase)
			return true
		}
	}
	return false
}

// placeElsewhere places a plan's owner at its planned size on free, unreserved GPUs. It returns nil if the owner does not fit.
func (p driver) placeElsewhere(late *state.Plan, w *state.Pending) *placement.Result {
	sizes := slices.DeleteFunc(slices.Clone(w.Sizes), func(z placement.Size) bool { return z.GPUs() != late.Target.Size.GPUs() })
	if !p.Engine.Shapes.FitsFree(sizes) {
		return nil
	}
	c := place.NewChooser(p.Pass, w, late.Phase)
	c.Sizes = sizes
	c.EachSize(true, place.Anywhere, c.OfferStart)
	if c.Best == nil {
		return nil
	}
	return c.Adjust(c.Best.Target)
}
