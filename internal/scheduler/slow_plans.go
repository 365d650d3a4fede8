package scheduler

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/stage/preempt"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// An optional stop waits for its save however long that takes, and its plan holds GPUs meanwhile. A gang that could
// preempt the plan's owner must not suffer from that. It uses the plan's idle GPUs if it should end before the save
// does. Otherwise the plan is called off if the gang would wait longer than for its own victims (protect.MaxWait).

// overrideSlowPlan lets one of a tier's blocked gangs override a plan, and reports whether one did. The caller must then
// begin a new pass.
func (p passRunner) overrideSlowPlan(t *state.Tier) bool {
	e := p.Engine
	for _, plan := range e.Plans.All {
		saving := savingFor(e, plan)
		if len(saving) == 0 {
			continue
		}
		for _, r := range slices.Clone(e.Calendar.All()) {
			pending := e.Queue.Holder(r)
			if pending != nil && pending.Tier == t && p.outranks(pending, plan, saving) && p.override(pending, plan, saving) {
				return true
			}
		}
	}
	return false
}

// override starts a gang on a plan's idle GPUs, or calls the plan off for it. It reports whether it did either.
func (p passRunner) override(pending *state.Pending, plan *state.Plan, saving []*state.Run) bool {
	e := p.Engine
	byEnd := func(a, b *state.Run) int { return a.End.Compare(b.End) }
	// The plan needs some of its GPUs once the first save ends, because a run that moves then restarts.
	firstSaved := slices.MinFunc(saving, byEnd).End
	lastSaved := slices.MaxFunc(saving, byEnd).End
	latestStart := state.Later(pending.Arrived, plan.CreatedAt).Add(protect.MaxWait(pending.Tier))
	// A gang that expects a warm lane in time might not even take the plan's GPUs.
	awaitsWarmLane := pending.Shape.LoadMatters && state.StartOf(pending.Reservation, e.Now).Before(latestStart)
	waitsTooLong := lastSaved.After(latestStart) && !awaitsWarmLane
	if !waitsTooLong && pending.MinRunTime > firstSaved.Sub(e.Now) {
		return false
	}
	c := p.chooseWithout(pending, plan, saving)
	o := c.Best
	switch {
	case o == nil || o.Action == place.Wait:
		return false
	case o.Action == place.StartNow && !holdsAnyOf(e, plan, saving, o.Target.Members):
		return false // The gang has declined those GPUs for reasons of its own.
	case o.Action == place.StartNow && c.Timing.AssumedEnd(o.Target.End) <= firstSaved.UnixNano():
		setReservations(e, reservationsAhead(e, pending)) // The gang borrows nothing from itself, or from those behind it.
		p.startGang(pending, o.Target, c.Phase)
	case !waitsTooLong:
		return false
	case plan.Resizes:
		p.scheduler.resume(saving[0])
	default:
		p.scheduler.callOff(plan)
	}
	e.Cache.Invalidate(state.UntilEvent)
	return true
}

// holdsAnyOf reports whether a plan holds any GPU of a placement, for its owner or for a saving run that moves there.
func holdsAnyOf(e *state.Engine, plan *state.Plan, saving []*state.Run, members gang.Placement) bool {
	return slices.ContainsFunc(e.Plans.All, func(other *state.Plan) bool {
		isDestination := slices.ContainsFunc(saving, func(r *state.Run) bool { return r.ID == other.Owner })
		return (other == plan || isDestination) && other.Reservation(nil).Overlaps(members)
	})
}

// isOverridden reports whether a gang that started on a plan's idle GPUs still runs there.
func isOverridden(e *state.Engine, plan *state.Plan) bool {
	for r := range e.Runs.On(plan.Holds) {
		if r.Stop == nil && !r.Began.Before(plan.CreatedAt) {
			return true
		}
	}
	return false
}

// savingFor lists the runs whose saves a plan waits for, if one of their stops is optional. A run that moves for another
// gang counts for that gang's plan, and not for its own.
func savingFor(e *state.Engine, plan *state.Plan) (saving []*state.Run) {
	runs := plan.Victims
	if r := e.Runs.ByID[plan.Owner]; plan.Resizes && r != nil && r.Plan == nil {
		runs = []*state.Run{r}
	}
	for _, r := range runs {
		if e.Runs.ByID[r.ID] == r && r.Stop != nil && r.Stop.Mode == Graceful && (plan.Resizes || r.Plan == plan) {
			saving = append(saving, r)
		}
	}
	if !slices.ContainsFunc(saving, func(r *state.Run) bool { return r.Stop.Optional }) {
		return nil
	}
	return saving
}

// outranks reports whether a gang could preempt a plan's owner.
func (p passRunner) outranks(pending *state.Pending, plan *state.Plan, saving []*state.Run) bool {
	if plan.Phase == state.ByGuarantee {
		return false
	}
	tier := saving[0].Tier
	if owner := p.Engine.Queue.ByID[plan.Owner]; owner != nil {
		tier = owner.Tier
	}
	reclaims := p.phaseOf(pending) == state.ByGuarantee && pending.Tenant != plan.Tenant && pending.Tier.Priority >= tier.Priority
	return reclaims || slices.Contains(pending.Tier.Preempts, tier.Name)
}

func (p passRunner) phaseOf(pending *state.Pending) state.Phase {
	if p.Order.WithinGuarantee(pending, contract.FewestGPUs(pending.Spec)) {
		return state.ByGuarantee
	}
	return state.ByShare
}

// chooseWithout finds how a gang with a reservation could start or preempt now if a plan were called off. It leaves the
// state as it found it.
func (p passRunner) chooseWithout(pending *state.Pending, plan *state.Plan, saving []*state.Run) *place.Chooser {
	e := p.Engine
	reservations := slices.Clone(e.Calendar.All())
	stops := make([]*Stop, len(saving))
	owners := []gang.ID{plan.Owner}
	for i, r := range saving {
		stops[i] = r.Stop
		r.Stop = nil
		owners = append(owners, r.ID)
	}
	defer func() {
		for i, r := range saving {
			r.Stop = stops[i]
		}
		setReservations(e, reservations)
	}()

	ahead := reservationsAhead(e, pending)
	setReservations(e, slices.DeleteFunc(ahead, func(r *reservation.Reservation) bool { return slices.Contains(owners, r.Owner) }))
	c := place.NewChooser(p.Pass, pending, p.phaseOf(pending))
	c.Front = true
	c.MustStart = true
	c.EachSize(true, place.Anywhere, c.OfferStart)
	c.EachSize(c.Best == nil && preempt.MaySearch(c), place.Anywhere, func(size placement.Size) { preempt.OfferPreemption(c, size) })
	if c.Best != nil && c.Best.Action == place.StartNow {
		c.Best.Target = c.Adjust(c.Best.Target)
	}
	return c
}

// reservationsAhead lists the reservations that precede a gang's own.
func reservationsAhead(e *state.Engine, pending *state.Pending) []*reservation.Reservation {
	all := e.Calendar.All()
	return slices.Clone(all[:slices.Index(all, pending.Reservation)])
}

func setReservations(e *state.Engine, reservations []*reservation.Reservation) {
	e.Calendar.Reset(e.Now)
	for _, r := range reservations {
		e.Calendar.Add(r)
	}
	e.Cache.Invalidate(state.UntilEvent)
}
