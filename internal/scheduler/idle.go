package scheduler

import (
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// idleCutoff returns the time since which a lane must have been idle for a pooled shape
// to evict it regardless of demand. Waiting for as long as a load takes is the break-even
// point; if no other gang competes for the lane, there is nothing to wait for.
func (e *Engine) idleCutoff(t *tier, s *shape) int64 {
	switch {
	case e.priority.offeredTo(t):
		return warmpool.AnyIdleLane
	case e.uncontended:
		return e.now.UnixNano()
	}
	return e.now.Add(-s.load).UnixNano()
}

func (e *Engine) freeGPUs() (free int) {
	for _, model := range e.cluster.Models() {
		free += e.cluster.Root().GPUs(cluster.Free, model)
	}
	return free
}

// queueFits reports whether all pending gangs together request no more GPUs than are free.
func (e *Engine) queueFits() bool {
	left := e.freeGPUs()
	for _, t := range e.tiers {
		for _, c := range t.classes {
			for _, q := range c.subqueues {
				if left -= len(q.All()) * c.shape.sizes[0].GPUs(); left < 0 {
					return false
				}
			}
		}
	}
	return true
}

// lightLoadFree is the share of free GPUs from which a cluster counts as lightly loaded.
const lightLoadFree = 0.25

// roomToLoad reports whether a lightly loaded cluster has spare GPUs for a gang.
// Preempting for a warm lane would then only pass the load on to the victim.
func (e *Engine) roomToLoad(w *waiter, sizes []placement.Size) bool {
	if !e.uncontended || !e.preempts(w.tier) || float64(e.freeGPUs()) < lightLoadFree*float64(e.capacity()) {
		return false
	}
	c := e.claimant(w, sizes, warmpool.SpareLanes)
	c.IdleSince = math.MinInt64
	return e.pools.Offer(c, func() bool {
		f, _ := e.fit(w, sizes)
		return f != nil
	})
}

// idleWakeups calls wake with the times at which an idle lane comes within a pending gang's reach.
func (e *Engine) idleWakeups(wake func(time.Time)) {
	loads := make([]time.Duration, 0, 8)
	for _, t := range e.tiers {
		for _, c := range t.classes {
			if c.shape.pooled && !slices.Contains(loads, c.shape.load) {
				loads = append(loads, c.shape.load)
			}
		}
	}
	for _, load := range loads {
		if since, found := e.pools.FirstIdleAfter(e.now.Add(-load).UnixNano()); found {
			wake(time.Unix(0, since).Add(load).In(e.now.Location()))
		}
	}
}
