package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/stage/reserve"
	"github.com/gangd/gangd/internal/scheduler/stage/resize"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Next returns the next time at which a decision may change without any event. ok is false if there is no such time.
func (e *Engine) Next() (at time.Time, ok bool) { return e.NextCoarse(0) }

// NextCoarse is like Next, but postpones the periodic reviews and demand samples until skip has passed. That lets a
// forecast simulate weeks in few steps.
func (e *Engine) NextCoarse(skip time.Duration) (at time.Time, ok bool) {
	next := state.Wakeup{Now: e.state.Now, Skip: skip}
	next.Add(e.state.Windows.NextChange)
	for _, at := range e.departures() {
		next.Add(at)
	}
	next.Add(e.preloader.Next())
	if len(e.state.Runs.ByEnd) > 0 && len(e.state.Queue.ByID) > 0 {
		next.Add(e.state.Runs.ByEnd[0].End)
	}
	if len(e.state.Runs.ByEnd) > 0 && (len(e.state.Queue.ByID) > 0 || e.state.Config.Consolidates() && len(e.state.Cluster.Models()) > 1 || resize.MayDeferGrowth(e.state)) {
		next.AddPeriodic(e.state.PeriodStart().Add(e.state.Config.ReviewPeriod()))
	}
	for _, p := range e.state.Plans.All {
		if pending := e.state.Queue.ByID[p.Owner]; pending != nil {
			next.Add(victimsOverdueAt(p, pending))
		}
	}
	for _, pending := range e.state.Queue.Backoff {
		next.Add(pending.NotBefore)
	}
	for _, pending := range e.state.Queue.Displaced {
		next.Add(pending.Displaced.PreemptsFrom)
		next.Add(admit.RestartsAt(e.state, pending))
	}
	for _, pending := range e.state.Queue.Reserved {
		if pending.PricedAt.Before(e.state.Now) {
			next.Add(reserve.RepriceAt(pending))
		}
		if pending.Draining {
			next.Add(state.StartOf(pending.Reservation, e.state.Now))
		}
	}
	for _, pending := range e.state.Queue.SkippedLoad {
		next.Add(place.SkipsLoadUntil(pending))
	}
	for _, pending := range e.state.Queue.OrgHeads {
		if pending.Shape.LoadMatters {
			next.Add(place.WarmWaitDeadline(pending))
		}
	}
	for _, t := range e.state.Tiers {
		if e.state.HasQuotas && slices.ContainsFunc(t.TenantLines, func(l *state.TenantLine) bool { return l.Tenant.Capped() }) {
			protect.AddProtectionEnds(&next, e.state, t, len(e.state.Config.Organizations) > 0, nil)
		}
		if t.Head.Queued() {
			next.Add(order.EntitledAt(entitlement.Of(e.state), t))
			for _, l := range t.TenantLines {
				next.Add(order.UrgentAt(l.Deadlines, e.state.Now))
			}
			reclaims := slices.ContainsFunc(t.TenantLines, func(l *state.TenantLine) bool { return entitlement.Of(e.state).Guarantees(l.Tenant, t, 1) })
			protect.AddProtectionEnds(&next, e.state, t, reclaims, nil)
			place.AddEvictionTimes(&next, e.state, t)
		}
	}
	return next.At, !next.At.IsZero()
}
