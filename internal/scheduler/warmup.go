package scheduler

import (
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// considerWarmup is the turn of a gang that only opens a lane. It neither preempts nor reserves.
func (e *Engine) considerWarmup(w *waiter, sizes []placement.Size) verdict {
	if !e.tooLong(w) {
		if f := e.placeWarmup(w, sizes); f != nil {
			return e.launch(w, f)
		}
		w.shape.longRound, w.shape.long, w.shape.longWhy = e.round, 0, gang.CodeCapacity
	}
	return e.waits(w, gang.CodeCapacity)
}

// placeWarmup finds free GPUs outside the gang's own lanes and other models' minimums.
func (e *Engine) placeWarmup(w *waiter, sizes []placement.Size) (f *placement.Result) {
	defer e.cluster.Rollback(e.cluster.Mark())
	for n := range e.cluster.FreeNodes() {
		for _, lane := range n.Loaded() {
			if lane.Model == w.shape.lane && n.Free().Has(lane.GPUs) {
				e.cluster.Take(n, lane.GPUs, w.Spec.MemberNeed)
			}
		}
	}
	c := e.claimant(w, sizes, warmpool.WantedLanes)
	c.IdleSince = e.now.UnixNano()
	e.pools.Offer(c, func() bool {
		f, _ = e.fit(w, sizes)
		return f != nil
	})
	return f
}
