package coordinator

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
)

// batchQueueTimeout limits how long an attempt waits in a batch queue of Nomad. It is long, because the next attempt
// joins the end of that queue, and may preempt other gangs again.
const batchQueueTimeout = time.Hour

// awaitBatchQueue handles a launching gang with a lane in the batch queue of Nomad's node pool. Neither the gang nor
// its nodes are at fault, so the attempt keeps its place in the queue, and ends without spending a retry if it must.
func (ln *launcher) awaitBatchQueue(g *gangs.Gang) {
	l := g.LaneInBatchQueue()
	// The job at the head of the queue may need the resources of the gang's other lanes, so those cannot wait long.
	holdsResources := slices.ContainsFunc(g.Lanes(), func(l *lanes.Lane) bool { return l.Stage() >= lanes.Allocated })
	if !holdsResources {
		ln.gangs.RestartBarrierTimeout(g, ln.cfg.readyTimeout(g))
	}
	now := ln.step.Now()
	overdue := now.After(g.ReadyBy()) || now.Sub(time.UnixMilli(g.Times().Decided)) >= batchQueueTimeout
	if overdue || l.CanBypassBatchQueue() {
		ln.stopper.Fail(g, failure.NomadUnavailable, "a lane was held in "+l.BatchQueue(), nil)
	}
}
