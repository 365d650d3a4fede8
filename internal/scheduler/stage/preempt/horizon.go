package preempt

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// backfillBounds holds upper bounds for the gangs of one shape and tier. They rule out most backfill without a search.
type horizon struct {
	// runTimes holds the longest run time with which a gang might start, for each of the shape's sizes. longest is
	// their maximum. A negative time means that no gang can start.
	runTimes []time.Duration
	longest  time.Duration
	preempts bool
}

// noBackfill is the bounds of a class whose gangs can neither start nor preempt.
var emptyHorizon = &horizon{longest: -1}

var horizonMemo = state.NewMemoMap[*state.Class, *horizon](state.UntilReservation)

func horizonOf(e *state.Engine, class *state.Class) *horizon {
	s := class.Shape
	if s.Unresolved() || !e.Shapes.HasNodes(s.Sizes) && !anyVictims(e, class) {
		return emptyHorizon
	}
	return horizonMemo.Get(e, class, func() *horizon {
		claim := place.BackfillClaim(e, class.Tier, s)
		h := &horizon{longest: -1, runTimes: make([]time.Duration, len(s.Sizes))}
		for i := range s.Sizes {
			h.runTimes[i] = place.LongestRun(e, &claim, s.Sizes[i])
			h.longest = max(h.longest, h.runTimes[i])
			h.preempts = h.preempts || hasVictims(e, &claim, &s.Sizes[i])
		}
		return h
	})
}

// LongestBackfill returns an upper bound on the run time of a class's gangs that can backfill now.
func LongestStart(e *state.Engine, class *state.Class) time.Duration {
	if e.Cache.Off {
		return math.MaxInt64
	}
	return horizonOf(e, class).longest
}

// MayBackfill reports whether a gang might be able to backfill. Only a false result is certain.
func MayBackfill(e *state.Engine, w *state.Pending) bool {
	if e.Cache.Off {
		return true
	}
	for i, limit := range horizonOf(e, w.Subqueue.Class).runTimes {
		if w.ShortestAt(&w.Sizes[i]) <= limit {
			return true
		}
	}
	return false
}

// ClassMayPreempt reports whether any backfilling gang of a class might be able to preempt. Only a false result is certain.
func ClassMayPreempt(e *state.Engine, class *state.Class) bool {
	return e.Cache.Off || horizonOf(e, class).preempts
}
