package scheduler

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// tierSupply caches a tier's supply, with the state for which each part holds.
type tierSupply struct {
	warmpool.Supply
	counted      [3]uint64
	generation   uint64
	reservations int
}

// supplyFor must not be called within a cluster trial.
func (e *Engine) supplyFor(t *tier) *warmpool.Supply {
	s, state := &t.supply, [3]uint64{e.decision, e.starts, e.stopped}
	if s.counted != state || s.generation != e.calendar.Generation() {
		s.counted, s.generation, s.reservations = state, e.calendar.Generation(), 0
		s.Count(e.pools, t.rank)
		for g := range e.groupsBelow(t) {
			if lanes := g.settledLanes(e.now); lanes > 0 {
				s.AddPreemptible(g.pool, lanes)
			}
		}
	}
	for _, r := range e.calendar.All()[s.reservations:] {
		for _, h := range r.Holds {
			if gpus := h.Timeline.FirstBooked(r) & h.Timeline.Node.Free(); gpus != 0 {
				s.Reserve(h.Timeline.Node, gpus, r.From)
			}
		}
		s.reservations++
	}
	return &s.Supply
}

// horizon bounds what one size of a shape can get in a tier.
func (e *Engine) horizon(t *tier, s *shape, z *placement.Size, reach warmpool.Reach) warmpool.Horizon {
	return e.supplyFor(t).Horizon(s.pool(z), z.GPUs(), reach, e.idleCutoff(t, s))
}

// tooLongFrom returns the run time from which no gang of a pooled class can start on
// warm or spare lanes.
func (e *Engine) tooLongFrom(c *class) time.Duration {
	now, limit := e.now.UnixNano(), time.Duration(0)
	for i := range c.shape.sizes {
		h := e.horizon(c.tier, c.shape, &c.shape.sizes[i], warmpool.SpareLanes)
		if !e.placer.HasNodes(&c.shape.sizes[i].Request) {
			h.Warm, h.Cold = 0, 0
		}
		if h.Preempts && e.mayClear(c.tier, &c.shape.sizes[i]) || h.Cold == reservation.Never || h.Warm == reservation.Never {
			return math.MaxInt64
		}
		limit = max(limit, time.Duration(max(h.Warm, now-1)-now+1), time.Duration(max(h.Cold, now)-now+1)-c.shape.load)
	}
	return limit
}

// skipFrom has the rest of this pass skip the gangs of a pooled shape that run this long or longer.
func (e *Engine) skipFrom(s *shape, limit time.Duration) {
	if s.longRound != e.round || limit < s.long {
		s.longRound, s.long, s.longWhy = e.round, limit, gang.CodeWarmLane
	}
}

// mayClear is false if even preempting every candidate would not make room for a size.
// The bound is costly, so it is consulted only once a search has needed it.
func (e *Engine) mayClear(t *tier, z *placement.Size) bool {
	return t.bounded != e.decision || t.potential.MayFree(*z)
}
