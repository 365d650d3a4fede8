package explain

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/stage/preempt"
	"github.com/gangd/gangd/internal/scheduler/stage/reserve"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Explainer describes why gangs are pending. It caches the results that gangs have in common, and is valid until the
// engine's next event.
type Explainer struct {
	e         *state.Engine
	now       time.Time
	shortages map[*shape.Shape]string
	windows   map[*shape.Shape]*contract.Window
	blockers  map[*state.Class]gang.ID
	fitting   map[string]int // caches fewestFreeGPUs, keyed by Shape.Key
	unmatched map[*shape.Shape]bool
}

// New returns an explainer for a time at or after the last event.
func New(e *state.Engine, now time.Time) *Explainer {
	return &Explainer{
		e: e, now: now, shortages: make(map[*shape.Shape]string), windows: make(map[*shape.Shape]*contract.Window), blockers: make(map[*state.Class]gang.ID),
		fitting: make(map[string]int), unmatched: make(map[*shape.Shape]bool),
	}
}

// Explain is Reason with the reason rendered as text.
func (x *Explainer) Explain(id gang.ID) (code client.WaitCode, reason string, position int, waits bool) {
	r, position, waits := x.Reason(id)
	return r.Code, r.String(), position, waits
}

// Reason returns why a gang is pending and its queue position, from 1. It reports
// false for a gang that is not pending.
func (x *Explainer) Reason(id gang.ID) (reason ganginfo.WaitReason, position int, waits bool) {
	if w := x.e.Queue.ByID[id]; w != nil {
		return x.ReasonOf(w), x.Position(id), true
	}
	return ganginfo.WaitReason{}, 0, false
}

// Position returns a gang's place in the queue, from 1, or 0 if it is not pending.
func (x *Explainer) Position(id gang.ID) int {
	w := x.e.Queue.ByID[id]
	if w == nil {
		return 0
	}
	order.QueueOrder(x.e)
	return w.Wait.Position
}

// Unmatched reports whether too few usable nodes meet a pending gang's constraints, even if every
// node had its image and model.
func (x *Explainer) Unmatched(id gang.ID) bool {
	w := x.e.Queue.ByID[id]
	if w == nil || w.Wait.Code != client.WaitConstraint {
		return false
	}
	if _, known := x.unmatched[w.Shape]; !known {
		x.unmatched[w.Shape] = !slices.ContainsFunc(w.Sizes, func(z placement.Size) bool {
			return x.e.Placer.WaitCode(z.AfterTransfers()) != client.WaitConstraint
		})
	}
	return x.unmatched[w.Shape]
}

// Ahead returns up to limit gangs from the head of the queue that precede a gang, and the number of all pending gangs.
func (x *Explainer) Ahead(id gang.ID, limit int) (ahead []client.Ahead, waiting int) {
	position := x.Position(id)
	if position == 0 {
		return nil, 0
	}
	all := order.QueueOrder(x.e)
	for _, w := range all[:min(limit, position-1)] {
		ahead = append(ahead, client.Ahead{ID: string(w.ID), Tier: w.Tier.Name, Tenant: w.Tenant.Name, GPUs: w.Spec.GPUs, Code: w.Wait.Code})
	}
	return ahead, len(all)
}

// ReasonOf returns why a gang is pending.
func (x *Explainer) ReasonOf(w *state.Pending) ganginfo.WaitReason {
	r := ganginfo.WaitReason{Code: w.Wait.Code, Detail: x.detail(w)}
	switch r.Code {
	case client.WaitHeld, client.WaitBackoff, client.WaitQuota:
		return r
	case client.WaitUploading:
		if w.AwaitsUpload() {
			return r
		}
	case client.WaitVictims:
		for i := 0; w.Plan != nil && i < len(w.Plan.Victims); i++ {
			v := w.Plan.Victims[i]
			r.Victims = append(r.Victims, v.ID)
			r.Moves = (i == 0 || r.Moves) && v.Stop != nil && v.Stop.Cause == contract.Moved
		}
		return r
	case client.WaitReserved:
		r.BlockedBy = x.blocker(w)
	case client.WaitWarmLane:
		r.Model = w.Shape.Model
		r.SavesMillis = w.Shape.Load.Milliseconds()
	}
	x.addParking(w, &r)
	r.Blocker = x.runningBlocker(w)
	if start := w.ReservedStart(); !start.IsZero() {
		r.StartsInMillis = max(1, start.Sub(x.now).Milliseconds())
		next := state.Wakeup{Now: x.now}
		protect.AddProtections(&next, x.e, w.Tier, entitlement.Of(x.e).WithinGuarantee(w, contract.Smallest(w.Spec)), w.Shape)
		if !next.At.IsZero() && next.At.Before(start) {
			r.PreemptsInMillis = next.At.Sub(x.now).Milliseconds()
		}
	}
	return r
}

// addParking amends a reason if the gang has reserved lanes that hold its model in host RAM, or are loading it there.
func (x *Explainer) addParking(w *state.Pending, r *ganginfo.WaitReason) {
	s := w.Shape
	if w.Reservation == nil {
		if r.Code == client.WaitWarmLane && s.AnyParked(x.e.Cluster) {
			r.Detail = fmt.Sprintf("waiting for a lane that has model %s loaded or parked in host RAM, which saves up to %s of loading", s.Model, place.RoundTenths(s.Load))
		}
		return
	}
	var parked, loading int
	for _, h := range w.Reservation.Holds {
		switch l := h.Timeline.Node.Lane(h.GPUs); {
		case h.Timeline.Node.Warm(s.Lane, h.GPUs):
		case l != nil && l.RAM.Has(s.Lane):
			parked++
		case l != nil && l.RAM != nil && l.RAM.Loading == s.Lane:
			loading++
		default:
			return
		}
	}
	if parked+loading == 0 {
		return
	}
	if r.Code == client.WaitWarmLane {
		saves := s.Load - w.LaneSetup(w.Reservation.Holds, state.StartOf(w.Reservation, x.now))
		r.Detail = fmt.Sprintf("waiting to save %s of loading", place.RoundTenths(saves))
		r.SavesMillis = saves.Milliseconds()
	}
	if loading > 0 {
		r.Detail += fmt.Sprintf("; its reserved lanes are loading model %s into host RAM", s.Model)
	} else {
		r.Detail += fmt.Sprintf("; its reserved lanes have model %s parked in host RAM, and wake it in %s", s.Model, place.RoundTenths(s.Wake))
	}
}

// blocker returns the gang whose reservation keeps a gang from the free GPUs, if there is one.
func (x *Explainer) blocker(w *state.Pending) gang.ID {
	c := w.Subqueue.Class
	if w.Wait.By != "" {
		return w.Wait.By
	}
	if _, known := x.blockers[c]; !known {
		x.blockers[c] = ""
		for _, z := range w.Sizes {
			if f := x.e.Placer.Place(w.Timing(x.e.Now), z); f != nil && x.blockers[c] == "" {
				f.End = reservation.Never
				x.blockers[c] = x.e.ObstacleTo(f).By
			}
		}
	}
	if x.blockers[c] == w.ID {
		return ""
	}
	return x.blockers[c]
}

// detail describes a gang's wait code. The text must not name another gang or tenant.
func (x *Explainer) detail(w *state.Pending) string {
	e := x.e
	switch w.Wait.Code {
	case client.WaitHeld:
		return "held by its user"
	case client.WaitUploading:
		return admit.ExplainUploading(w)
	case client.WaitBackoff:
		return admit.ExplainBackoff(e, w, x.now)
	case client.WaitQuota:
		return admit.ExplainQuota(w)
	case client.WaitVictims:
		return preempt.ExplainPlan(w.Plan, x.now)
	case client.WaitReserved:
		return reserve.ExplainReserved(e)
	case client.WaitWarmLane:
		return place.ExplainWarmLane(w)
	case client.WaitGPUModel:
		if detail := reserve.ExplainFaster(e, w); detail != "" {
			return detail
		}
	case client.WaitMaintenance:
		return x.windowDetail(w)
	case client.WaitFairShare:
		return order.ExplainFairShare(w)
	}
	if w.Spec.Warmup {
		return fmt.Sprintf("waiting for free GPUs on which to open another lane of model %s", w.Shape.Model)
	}
	if _, known := x.shortages[w.Shape]; !known {
		r := w.Sizes[0].Request
		f := x.e.Shapes.Feasibility
		if x.Unmatched(w.ID) {
			r = r.AfterTransfers()
		}
		x.shortages[w.Shape] = f.DescribeShortage(r, f.Placer.Diagnose(r)) + f.DescribeResourceShortage(r)
	}
	return x.shortages[w.Shape]
}

func (x *Explainer) windowDetail(w *state.Pending) string {
	e := x.e
	window := x.nextWindow(w.Shape)
	if window == nil || !window.From.After(x.now) {
		return "it would overlap a maintenance window on the free nodes"
	}
	takes := time.Duration(e.Shapes.LatestEnd(w.Timing(e.Now), &w.Sizes[0], 0) - e.Now.UnixNano())
	return fmt.Sprintf("it would overlap maintenance window %s, which begins in %s (estimated run time %s)",
		window.Name, state.TimeUntil(window.From, x.now), takes.Round(time.Second))
}

// nextWindow returns the first maintenance window on the nodes that could take a member of a shape now, or nil.
func (x *Explainer) nextWindow(s *shape.Shape) *contract.Window {
	e := x.e
	next, known := x.windows[s]
	for i := 0; !known && i < len(s.Sizes); i++ {
		r := e.Placer.RelaxAvoid(s.Sizes[i].Request)
		for _, model := range e.Placer.ModelsFor(r) {
			for _, n := range e.Placer.Eligible(e.Cluster.Root(), r, model, cluster.Free) {
				if all := e.Windows.Upcoming(n, e.Now); len(all) > 0 && (next == nil || all[0].From.Before(next.From)) {
					next = all[0]
				}
			}
		}
	}
	x.windows[s] = next
	return next
}
