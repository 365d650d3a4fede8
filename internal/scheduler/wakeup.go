package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// wakeup finds the earliest of some future times.
type wakeup struct {
	now, at time.Time
	// skip is how long periodic timers are postponed.
	skip time.Duration
}

func (w *wakeup) add(t time.Time) {
	if t.After(w.now) && (w.at.IsZero() || t.Before(w.at)) {
		w.at = t
	}
}

func (w *wakeup) addPeriodic(t time.Time) {
	if t.After(w.now) {
		w.add(t.Add(max(0, w.skip-t.Sub(w.now))))
	}
}

// Next returns when time alone may change a decision.
func (e *Engine) Next() (at time.Time, any bool) { return e.NextCoarse(0) }

// NextCoarse is Next with reviews and demand samples postponed until skip has passed, so that a forecast can cover weeks.
func (e *Engine) NextCoarse(skip time.Duration) (at time.Time, any bool) {
	next := wakeup{now: e.now, skip: skip}
	next.add(e.windows.nextChange)
	next.add(e.preloader.next())
	if len(e.runs.byEnd) > 0 && len(e.queue.byID) > 0 {
		next.add(e.runs.byEnd[0].end)
	}
	if len(e.runs.byEnd) > 0 && (len(e.queue.byID) > 0 || e.cfg.consolidates() && len(e.cluster.Models()) > 1 || e.mayDeferGrowth()) {
		next.addPeriodic(e.periodStart().Add(e.cfg.reviewPeriod()))
	}
	for _, p := range e.plans.all {
		if w := e.queue.byID[p.owner]; w != nil {
			next.add(p.lateAt(w))
		}
	}
	for _, w := range e.queue.backoff {
		next.add(w.NotBefore)
	}
	for _, w := range e.queue.displaced {
		next.add(w.displaced.PreemptsFrom)
		next.add(e.restartsAt(w))
	}
	for _, w := range e.queue.reserved {
		if w.pricedAt.Before(e.now) {
			next.add(w.repriceAt())
		}
		if w.draining {
			next.add(startOf(w.reservation, e.now))
		}
	}
	for _, w := range e.queue.orgLeaders {
		if w.shape.loadMatters {
			next.add(w.insistsAt())
		}
	}
	for _, t := range e.tiers {
		if e.capped && slices.ContainsFunc(t.lines, func(l *line) bool { return l.tenant.Capped() }) {
			next.addProtections(e, t, len(e.cfg.Organizations) > 0, nil)
		}
		if t.leader.queued() {
			next.add(e.entitlements().entitledAt(t))
			for _, l := range t.lines {
				next.add(l.deadlines.urgentAt(e.now))
			}
			reclaims := slices.ContainsFunc(t.lines, func(l *line) bool { return e.entitlements().guarantees(l.tenant, t, 1) })
			next.addProtections(e, t, reclaims, nil)
			next.addLanes(e, t)
		}
	}
	return next.at, !next.at.IsZero()
}

// addProtections adds the times at which a tier's blocked gangs get more possible victims.
// reclaims is set if they may also reclaim a guarantee. If only is not nil, other shapes are ignored.
func (w *wakeup) addProtections(e *Engine, t *tier, reclaims bool, only *shape) {
	if e.cfg.Policy.NoPreemption || len(t.Preempts) == 0 && !reclaims {
		return
	}
	w.add(e.plans.nextPreemption(e.cfg.PlansPerMinute))
	add := func(runs []*run) {
		for _, r := range runs {
			if r.stop == nil && r.protection.until > w.now.UnixNano() {
				keepsLanes := only == nil || only.loadMatters && only.uses(r.shape.pool(&r.size))
				w.add(e.timeAt(r.protectedUntil(t, false)))
				w.add(e.timeAt(r.protectedUntil(t, keepsLanes)))
			}
		}
	}
	for i := 0; e.cfg.ConfirmsStarts && i < len(e.runs.byEnd); i++ {
		if r := e.runs.byEnd[i]; r.unconfirmed && r.stop == nil && (reclaims || t.outranks(r)) {
			w.add(r.startProtectedUntil(t))
		}
	}
	if reclaims {
		add(e.runs.byEnd)
		return
	}
	for g := range lowerGroups(t, e.tiers) {
		add(g.protected(w.now))
	}
}

// addLanes adds the times at which a tier's blocked gangs may evict more lanes.
func (w *wakeup) addLanes(e *Engine, t *tier) {
	if s := t.leader.shape; s.loadMatters {
		w.add(e.now.Add(tuning.patience*s.load - t.leader.leading))
		if s.anyParked(e.cluster) {
			w.add(e.now.Add(tuning.patience*s.wake - t.leader.leading))
		}
	}
	if e.cluster.GPUs(cluster.Free) == 0 {
		return
	}
	var loads []time.Duration
	for _, c := range t.classes {
		if s := c.shape; s.loadMatters && c.gpus > 0 && !slices.Contains(loads, s.load) {
			loads = append(loads, s.load)
		}
		if s := c.shape; s.loadMatters && c.gpus > 0 && !slices.Contains(loads, s.wake) && s.anyParked(e.cluster) {
			loads = append(loads, s.wake)
		}
	}
	if len(loads) == 0 {
		return
	}
	w.addPeriodic(e.pools.NextSample())
	now, first := e.now.UnixNano(), reservation.Never
	for n := range e.cluster.FreeNodes() {
		unreserved := n.Free() &^ e.calendar.Timeline(n).Reserved()
		for i := 0; unreserved != 0 && i < len(n.Loaded()); i++ {
			for _, load := range loads {
				if lane := &n.Loaded()[i]; lane.Released+int64(load) > now && unreserved.Has(lane.GPUs) {
					first = min(first, lane.Released+int64(load))
				}
			}
		}
	}
	if first != reservation.Never {
		w.add(time.Unix(0, first).In(e.now.Location()))
	}
}
