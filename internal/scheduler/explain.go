package scheduler

import (
	"cmp"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// Explainer describes why gangs are pending. It computes what gangs share only once, and is
// valid until the engine's next event.
type Explainer struct {
	e         *Engine
	now       time.Time
	shortages map[*shape]string
	windows   map[*shape]*Window
	blockers  map[*class]gang.ID
	fitting   map[string]int // fewestFreeGPUs, by the key of a shape
}

// Explainer returns an explainer for a time at or after the last event.
func (e *Engine) Explainer(now time.Time) *Explainer {
	return &Explainer{
		e: e, now: now, shortages: make(map[*shape]string), windows: make(map[*shape]*Window), blockers: make(map[*class]gang.ID),
		fitting: make(map[string]int),
	}
}

// Waits reports whether a gang is pending.
func (e *Engine) Waits(id gang.ID) bool { return e.queue.byID[id] != nil }

// Reasons describes why some gangs are pending. The text is empty for one that is not.
func (e *Engine) Reasons(ids []gang.ID) []string {
	x, out := e.Explainer(e.now), make([]string, len(ids))
	for i, id := range ids {
		if w := e.queue.byID[id]; w != nil {
			out[i] = x.reason(w).String()
		}
	}
	return out
}

// Explain is Reason with the reason rendered as text.
func (x *Explainer) Explain(id gang.ID) (code gang.Code, reason string, position int, waits bool) {
	r, position, waits := x.Reason(id)
	return r.Code, r.String(), position, waits
}

// Reason returns why a gang is pending and its queue position, from 1. It reports
// false for a gang that is not pending.
func (x *Explainer) Reason(id gang.ID) (reason gang.WaitReason, position int, waits bool) {
	if w := x.e.queue.byID[id]; w != nil {
		return x.reason(w), x.Position(id), true
	}
	return gang.WaitReason{}, 0, false
}

// Position returns a gang's place in the queue, from 1, or 0 if it is not pending.
func (x *Explainer) Position(id gang.ID) int {
	w := x.e.queue.byID[id]
	if w == nil {
		return 0
	}
	x.e.cache.queueOrder()
	return w.wait.position
}

// Ahead lists up to limit gangs from the front of the queue that precede a gang, and counts
// all pending gangs.
func (x *Explainer) Ahead(id gang.ID, limit int) (ahead []gang.Ahead, waiting int) {
	position := x.Position(id)
	if position == 0 {
		return nil, 0
	}
	all := x.e.cache.queueOrder()
	for _, w := range all[:min(limit, position-1)] {
		ahead = append(ahead, gang.Ahead{ID: w.ID, Tier: w.tier.Name, Tenant: w.tenant.Name, GPUs: w.Spec.GPUs, Code: w.wait.code})
	}
	return ahead, len(all)
}

func (x *Explainer) reason(w *pending) gang.WaitReason {
	r := gang.WaitReason{Code: w.wait.code, Detail: x.detail(w)}
	switch r.Code {
	case gang.CodeHeld, gang.CodeBackoff, gang.CodeQuota:
		return r
	case gang.CodeVictims:
		for i := 0; w.plan != nil && i < len(w.plan.victims); i++ {
			v := w.plan.victims[i]
			r.Victims, r.Moves = append(r.Victims, v.id), (i == 0 || r.Moves) && v.stop != nil && v.stop.Cause == Moved
		}
		return r
	case gang.CodeReservedOther:
		r.BlockedBy = x.blocker(w)
	case gang.CodeWarmLane:
		r.Model, r.SavesMillis = w.shape.model, w.shape.load.Milliseconds()
	}
	x.addParking(w, &r)
	r.Blocker = x.runningBlocker(w)
	if start := w.reservedStart(); !start.IsZero() {
		r.StartsInMillis = max(1, start.Sub(x.now).Milliseconds())
		next := wakeup{now: x.now}
		if next.addProtections(x.e, w.tier, x.e.entitlements().withinGuarantee(w, smallest(w.Spec)), w.shape); !next.at.IsZero() && next.at.Before(start) {
			r.PreemptsInMillis = next.at.Sub(x.now).Milliseconds()
		}
	}
	return r
}

// addParking amends a reason if the gang has reserved lanes that hold its model in host RAM, or are loading it there.
func (x *Explainer) addParking(w *pending, r *gang.WaitReason) {
	s := w.shape
	if w.reservation == nil {
		if r.Code == gang.CodeWarmLane && s.anyParked(x.e.cluster) {
			r.Detail = fmt.Sprintf("waiting for a lane that has model %s loaded or parked in host RAM, which saves up to %s of loading", s.model, tenths(s.load))
		}
		return
	}
	var parked, loading int
	for _, h := range w.reservation.Holds {
		switch l := h.Timeline.Node.Lane(h.GPUs); {
		case h.Timeline.Node.Warm(s.lane, h.GPUs):
		case l != nil && l.RAM.Has(s.lane):
			parked++
		case l != nil && l.RAM != nil && l.RAM.Loading == s.lane:
			loading++
		default:
			return
		}
	}
	if parked+loading == 0 {
		return
	}
	if r.Code == gang.CodeWarmLane {
		saves := s.load - w.laneSetup(w.reservation.Holds, startOf(w.reservation, x.now))
		r.Detail, r.SavesMillis = fmt.Sprintf("waiting to save %s of loading", tenths(saves)), saves.Milliseconds()
	}
	if loading > 0 {
		r.Detail += fmt.Sprintf("; its reserved lanes are loading model %s into host RAM", s.model)
	} else {
		r.Detail += fmt.Sprintf("; its reserved lanes have model %s parked in host RAM, and wake it in %s", s.model, tenths(s.wake))
	}
}

func tenths(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }

// blocker returns the gang whose reservation keeps a gang from the free GPUs, if there is one.
func (x *Explainer) blocker(w *pending) gang.ID {
	c := w.subqueue.class
	if w.wait.by != "" {
		return w.wait.by
	}
	if _, known := x.blockers[c]; !known {
		x.blockers[c] = ""
		for _, z := range w.sizes {
			if f := x.e.placer.Place(w.timing(x.e.now), z); f != nil && x.blockers[c] == "" {
				f.End = reservation.Never
				x.blockers[c] = x.e.obstacleTo(f).by
			}
		}
	}
	if x.blockers[c] == w.ID {
		return ""
	}
	return x.blockers[c]
}

// detail describes a gang's wait code. It must not name another gang or tenant.
func (x *Explainer) detail(w *pending) string {
	switch w.wait.code {
	case gang.CodeHeld:
		return "held by its user"
	case gang.CodeBackoff:
		if at := x.e.restartsAt(w); at.After(later(x.e.now, w.NotBefore)) {
			return fmt.Sprintf("higher tiers have lately needed the free GPUs too often for a restart to pay off; it restarts in %s if they stop, and in %s at the latest",
				x.until(at), x.until(w.backsOffUntil()))
		}
		return fmt.Sprintf("backing off for %s", x.until(w.NotBefore))
	case gang.CodeQuota:
		return quotaDetail(w)
	case gang.CodeVictims:
		return x.planDetail(w.plan)
	case gang.CodeReservedOther:
		if x.e.cfg.Policy.NoBackfill {
			return "backfill is disabled and the first gang in the queue is blocked"
		}
		return "the free GPUs are reserved for a gang ahead in the queue"
	case gang.CodeWarmLane:
		return fmt.Sprintf("waiting for a warm lane of model %s, which saves %s of loading", w.shape.model, tenths(w.shape.load))
	case gang.CodeGPUModel:
		if w.reservation != nil && len(w.reservation.Holds) > 0 && x.e.shapes.fitsFree(w.sizes) {
			return "waiting for " + w.reservation.Holds[0].Timeline.Node.Model + " GPUs, on which it ends much sooner than on the free ones"
		}
	case gang.CodeMaintenance:
		return x.windowDetail(w)
	case gang.CodeFairShare:
		if org := w.tenant.Parent(); org != nil {
			return fmt.Sprintf("the free GPUs went to an organization or tenant with lower fair-share usage (organization %s has %.1f GPUs per unit of weight, and this tenant %.1f)",
				org.Name, org.Usage(0), w.tenant.Usage(0))
		}
		return fmt.Sprintf("the free GPUs went to a tenant with lower fair-share usage (this tenant's is %.1f GPUs per unit of weight)", w.tenant.Usage(0))
	}
	if w.Spec.Warmup {
		return fmt.Sprintf("waiting for free GPUs on which to open another lane of model %s", w.shape.model)
	}
	if _, known := x.shortages[w.shape]; !known {
		r, f := w.sizes[0].Request, x.e.shapes.feasibility
		x.shortages[w.shape] = f.sentence(r, f.placer.Diagnose(r)) + f.roomless(r)
	}
	return x.shortages[w.shape]
}

func quotaDetail(w *pending) string {
	kind, a := "tenant", cmp.Or(w.exceededQuota(w.fewestGPUs()), w.tenant.Top())
	if a != w.tenant {
		kind = "organization"
	}
	detail := fmt.Sprintf("%s %s uses %d GPUs of its quota of %d (max_gpus)", kind, a.Name, a.Running, a.MaxGPUs)
	if a.Running+a.Planned+w.fewestGPUs() <= a.MaxGPUs {
		detail += ", and the rest is held for a gang ahead in the queue"
	}
	return detail
}

func (x *Explainer) until(at time.Time) time.Duration {
	return max(0, at.Sub(x.now)).Round(time.Second)
}

func (x *Explainer) planDetail(p *plan) string {
	switch {
	case p == nil: // a plan is gone between an event and its decision
		return "starts once its GPUs are released"
	case len(p.victims) == 0:
		return fmt.Sprintf("resizing or moving; restarts within %s", x.until(p.by))
	}
	return fmt.Sprintf("starts within %s, once its GPUs are released", x.until(p.by))
}

func (x *Explainer) windowDetail(w *pending) string {
	e, window := x.e, x.nextWindow(w.shape)
	if window == nil || !window.From.After(x.now) {
		return "it would overlap a maintenance window on the free nodes"
	}
	takes := time.Duration(e.shapes.latestEnd(w.timing(e.now), &w.sizes[0], 0) - e.now.UnixNano())
	return fmt.Sprintf("it would overlap maintenance window %s, which begins in %s (estimated run time %s)",
		window.Name, x.until(window.From), takes.Round(time.Second))
}

// nextWindow returns the first window on the nodes that have room for a member of a shape, or nil.
func (x *Explainer) nextWindow(s *shape) *Window {
	e := x.e
	next, known := x.windows[s]
	for i := 0; !known && i < len(s.sizes); i++ {
		r := e.placer.Relax(s.sizes[i].Request)
		for _, model := range e.placer.ModelsFor(r) {
			for _, n := range e.placer.Eligible(e.cluster.Root(), r, model, cluster.Free) {
				if all := e.windows.upcoming(n, e.now); len(all) > 0 && (next == nil || all[0].From.Before(next.From)) {
					next = all[0]
				}
			}
		}
	}
	x.windows[s] = next
	return next
}
