package state

import (
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/shape"
)

// ResetCalendar drops all reservations except those of plans.
func (e *Engine) ResetCalendar() {
	e.Calendar.Reset(e.Now)
	for _, p := range e.Plans.All {
		e.Calendar.Add(p.Reservation(e.Queue.ByID[p.Owner]))
	}
	e.Cache.Invalidate(UntilReservation)
}

// HideUnavailable marks the GPUs that reservations or windows keep from a gang that runs until a time as allocated.
// Call it within a cluster trial.
func (e *Engine) HideUnavailable(a reservation.Access, until int64) {
	e.Calendar.HideReserved(until)
	e.Calendar.HideWindows(a, e.SpanUntil(until))
}

// ObstacleTo returns the window or else the reservation in the way of a placement, if any.
func (e *Engine) ObstacleTo(a reservation.Access, t placement.Timing, placed *placement.Result) Obstacle {
	holds := e.Calendar.HoldsOf(placed.Members)
	if slices.ContainsFunc(holds, func(h reservation.Hold) bool { return h.Timeline.NextMaintenance() < placed.End }) {
		return Obstacle{Code: client.WaitMaintenance}
	}
	if reservation.HitsWindow(holds, a, e.SpanUntil(placed.End)) {
		return Obstacle{Code: client.WaitReservedNodes}
	}
	if r := e.Calendar.Conflict(placed.Size.Need, holds, t.AssumedEnd(placed.End)); r != nil {
		return Obstacle{client.WaitReserved, r.Owner}
	}
	return Obstacle{}
}

// StartOf returns when the owner of a reservation should start, which is never before now.
func StartOf(r *reservation.Reservation, now time.Time) time.Time {
	return time.Unix(0, max(r.Start, now.UnixNano())).In(now.Location())
}

var usableModelsMemo = NewMemoMap[*shape.Shape, []string](UntilNodes)

// UsableModels lists the GPU models on which the idle cluster, as it is now, could run a shape.
func (e *Engine) UsableModels(s *shape.Shape) []string {
	return usableModelsMemo.Get(e, s, func() []string { return findUsableModels(e, s) })
}

func findUsableModels(e *Engine, s *shape.Shape) (models []string) {
	for _, model := range e.Placer.ModelsFor(s.Sizes[0].Request) {
		if slices.ContainsFunc(s.Sizes, func(size placement.Size) bool { size.GPU = model; return e.Placer.CouldRun(size.Request) }) {
			models = append(models, model)
		}
	}
	return models
}

// Unrunnable reports whether the usable nodes could not run a shape even if they were idle.
func (e *Engine) Unrunnable(s *shape.Shape) bool { return len(e.UsableModels(s)) == 0 }
