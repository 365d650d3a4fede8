package explain

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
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
	windows   map[*shape.Shape][]*contract.Window // caches windowsOnFreeNodes
	blockers  map[*state.ShapeClass]gang.ID
	fitting   map[string]int // caches fewestFreeGPUs, keyed by Shape.Key
	unmatched map[*shape.Shape]bool
}

// New returns an explainer for a time at or after the last event.
func New(e *state.Engine, now time.Time) *Explainer {
	return &Explainer{
		e: e, now: now, shortages: make(map[*shape.Shape]string), windows: make(map[*shape.Shape][]*contract.Window), blockers: make(map[*state.ShapeClass]gang.ID),
		fitting: make(map[string]int), unmatched: make(map[*shape.Shape]bool),
	}
}

// Explain is Reason with the reason rendered as text.
func (ex *Explainer) Explain(id gang.ID) (code client.WaitCode, reason string, position int, waits bool) {
	r, position, waits := ex.Reason(id)
	return r.Code, r.String(), position, waits
}

// Reason returns why a gang is pending and its queue position, from 1. It reports
// false for a gang that is not pending.
func (ex *Explainer) Reason(id gang.ID) (reason ganginfo.WaitReason, position int, waits bool) {
	if pending := ex.e.Queue.ByID[id]; pending != nil {
		return ex.ReasonOf(pending), ex.Position(id), true
	}
	return ganginfo.WaitReason{}, 0, false
}

// Position returns a gang's place in the queue, from 1, or 0 if it is not pending.
func (ex *Explainer) Position(id gang.ID) int {
	pending := ex.e.Queue.ByID[id]
	if pending == nil {
		return 0
	}
	order.QueueOrder(ex.e)
	return pending.Wait.Position
}

// Unmatched reports whether too few usable nodes meet a pending gang's constraints, even if every
// node had its image and model.
func (ex *Explainer) Unmatched(id gang.ID) bool {
	pending := ex.e.Queue.ByID[id]
	if pending == nil || pending.Wait.Code != client.WaitConstraint {
		return false
	}
	if _, known := ex.unmatched[pending.Shape]; !known {
		ex.unmatched[pending.Shape] = !slices.ContainsFunc(pending.Sizes, func(size placement.Size) bool {
			return ex.e.Placer.WaitCode(size.AfterTransfers()) != client.WaitConstraint
		})
	}
	return ex.unmatched[pending.Shape]
}

// Ahead returns up to limit gangs from the head of the queue that precede a gang, and the number of all pending gangs.
func (ex *Explainer) Ahead(id gang.ID, limit int) (ahead []client.Ahead, waiting int) {
	position := ex.Position(id)
	if position == 0 {
		return nil, 0
	}
	all := order.QueueOrder(ex.e)
	for _, pending := range all[:min(limit, position-1)] {
		ahead = append(ahead, client.Ahead{ID: string(pending.ID), Tier: pending.Tier.Name, Tenant: pending.Tenant.Name, GPUs: pending.Spec.GPUs, Code: pending.Wait.Code})
	}
	return ahead, len(all)
}

// ReasonOf returns why a gang is pending.
func (ex *Explainer) ReasonOf(pending *state.Pending) ganginfo.WaitReason {
	r := ganginfo.WaitReason{Code: pending.Wait.Code, Detail: ex.detail(pending)}
	switch r.Code {
	case client.WaitHeld, client.WaitBackoff, client.WaitQuota:
		return r
	case client.WaitUploading:
		if pending.AwaitsUpload() {
			return r
		}
	case client.WaitVictims:
		for i := 0; pending.Plan != nil && i < len(pending.Plan.Victims); i++ {
			v := pending.Plan.Victims[i]
			r.Victims = append(r.Victims, v.ID)
			r.Moves = (i == 0 || r.Moves) && v.Stop != nil && v.Stop.Cause == contract.Moved
		}
		return r
	case client.WaitReserved:
		r.BlockedBy = ex.blocker(pending)
	case client.WaitWarmLane:
		r.Model = pending.Shape.Model
		r.SavesMillis = pending.Shape.Load.Milliseconds()
	}
	ex.addParking(pending, &r)
	r.Blocker = ex.runningBlocker(pending)
	if start, queued := place.QueuedWarmStart(ex.e, pending); queued {
		r.StartsInMillis = max(1, start.Sub(ex.now).Milliseconds())
	}
	if start := pending.ReservedStart(); !start.IsZero() {
		r.StartsInMillis = max(1, start.Sub(ex.now).Milliseconds())
		next := state.Wakeup{Now: ex.now}
		protect.AddProtectionEnds(&next, ex.e, pending.Tier, entitlement.Of(ex.e).WithinGuarantee(pending, contract.FewestGPUs(pending.Spec)), pending.Shape)
		if !next.At.IsZero() && next.At.Before(start) {
			r.PreemptsInMillis = next.At.Sub(ex.now).Milliseconds()
		}
	}
	ex.addOwnWindow(pending, &r)
	return r
}

// addParking amends a reason if the gang has reserved lanes that hold its model in host RAM, or are loading it there.
func (ex *Explainer) addParking(pending *state.Pending, r *ganginfo.WaitReason) {
	s := pending.Shape
	if pending.Reservation == nil {
		if r.Code == client.WaitWarmLane && s.AnyParked(ex.e.Cluster) {
			r.Detail = fmt.Sprintf("waiting for a lane that has model %s loaded or parked in host RAM, which saves up to %s of loading", s.Model, place.RoundTenths(s.Load))
		}
		return
	}
	var parked, loading int
	for _, h := range pending.Reservation.Holds {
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
		saves := s.Load - pending.LaneSetup(pending.Reservation.Holds, state.StartOf(pending.Reservation, ex.now))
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
func (ex *Explainer) blocker(pending *state.Pending) gang.ID {
	c := pending.Subqueue.Class
	if pending.Wait.By != "" {
		return pending.Wait.By
	}
	if _, known := ex.blockers[c]; !known {
		ex.blockers[c] = ""
		for _, size := range pending.Sizes {
			placed := ex.e.Placer.Place(pending.Timing(ex.e.Now), size)
			if placed == nil {
				continue
			}
			if r := ex.e.Calendar.Conflict(size.Need, ex.e.Calendar.HoldsOf(placed.Members), reservation.Never); r != nil {
				ex.blockers[c] = r.Owner
				break
			}
		}
	}
	if ex.blockers[c] == pending.ID {
		return ""
	}
	return ex.blockers[c]
}

// detail describes a gang's wait code. The text must not name another gang or tenant.
func (ex *Explainer) detail(pending *state.Pending) string {
	e := ex.e
	switch pending.Wait.Code {
	case client.WaitHeld:
		return "held by its user"
	case client.WaitUploading:
		return admit.ExplainUploading(pending)
	case client.WaitBackoff:
		return admit.ExplainBackoff(e, pending, ex.now)
	case client.WaitQuota:
		return admit.ExplainQuota(pending)
	case client.WaitVictims:
		return preempt.ExplainPlan(pending.Plan, ex.now)
	case client.WaitReserved:
		return reserve.ExplainReserved(e, pending)
	case client.WaitWarmLane:
		return place.ExplainWarmLane(pending)
	case client.WaitGPUModel:
		if detail := reserve.ExplainFaster(e, pending); detail != "" {
			return detail
		}
	case client.WaitMaintenance:
		return ex.windowDetail(pending)
	case client.WaitReservedNodes:
		return ex.tenantWindowDetail(pending)
	case client.WaitFairShare:
		return order.ExplainFairShare(pending)
	}
	if pending.Spec.Warmup {
		return fmt.Sprintf("waiting for free GPUs on which to open another lane of model %s", pending.Shape.Model)
	}
	if _, known := ex.shortages[pending.Shape]; !known {
		r := pending.Sizes[0].Request
		f := ex.e.Shapes.Feasibility
		if ex.Unmatched(pending.ID) {
			r = r.AfterTransfers()
		}
		ex.shortages[pending.Shape] = f.DescribeShortage(r, f.Placer.Diagnose(r)) + f.DescribeResourceShortage(r)
	}
	return ex.shortages[pending.Shape]
}
