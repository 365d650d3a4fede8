package preempt

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// backfillBounds holds upper bounds for the gangs of one shape and tier. They rule out most backfill without a search.
type backfillBounds struct {
	// runTimes holds the longest run time with which a gang might start, for each of the shape's sizes. A negative
	// time means that no gang can start. longest is their maximum if only reservations count, and not windows.
	runTimes []time.Duration
	longest  time.Duration
	preempts bool
}

// noBackfill is the bounds of a class whose gangs can neither start nor preempt.
var noBackfill = &backfillBounds{longest: -1}

var backfillBoundsMemo = state.NewMemoMap[*state.ShapeClass, *backfillBounds](state.UntilReservation)

func backfillBoundsOf(e *state.Engine, class *state.ShapeClass) *backfillBounds {
	s := class.Shape
	if s.Unresolved() || !e.Shapes.HasNodes(s.Sizes) && !anyVictims(e, class) {
		return noBackfill
	}
	return backfillBoundsMemo.Get(e, class, func() *backfillBounds {
		rules := place.BackfillEvictionRules(e, class.Tier, s)
		access := protect.AccessOf(e, class.All()[0])
		hideUnavailable := func(until int64) { e.HideUnavailable(access, until) }
		bounds := &backfillBounds{longest: -1, runTimes: make([]time.Duration, len(s.Sizes))}
		for i := range s.Sizes {
			bounds.runTimes[i] = place.LongestRun(e, &rules, s.Sizes[i], hideUnavailable)
			bounds.longest = max(bounds.longest, bounds.runTimes[i])
			if len(e.Windows.Planned) > 0 && bounds.runTimes[i] > 0 {
				bounds.longest = max(bounds.longest, place.LongestRun(e, &rules, s.Sizes[i], e.Calendar.HideReserved))
			}
			bounds.preempts = bounds.preempts || hasVictims(e, &rules, &s.Sizes[i])
		}
		return bounds
	})
}

// LongestBackfill returns an upper bound on the run time of a class's gangs that can backfill now.
func LongestBackfill(e *state.Engine, class *state.ShapeClass) time.Duration {
	if e.Cache.Off {
		return math.MaxInt64
	}
	return backfillBoundsOf(e, class).longest
}

// MayBackfill reports whether a gang might be able to backfill. Only a false result is certain.
func MayBackfill(e *state.Engine, pending *state.Pending) bool {
	if e.Cache.Off {
		return true
	}
	bounds := backfillBoundsOf(e, pending.Subqueue.Class)
	for i, limit := range bounds.runTimes {
		if pending.MinRunTimeAt(&pending.Sizes[i]) <= limit {
			return protect.BackfillRun(&e.Config, pending) <= bounds.longest
		}
	}
	return false
}

// ClassMayPreempt reports whether any backfilling gang of a class might be able to preempt. Only a false result is certain.
func ClassMayPreempt(e *state.Engine, class *state.ShapeClass) bool {
	return e.Cache.Off || backfillBoundsOf(e, class).preempts
}
