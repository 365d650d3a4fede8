package lanes

import (
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// batchQueue is the batch queue of a Nomad node pool in which a lane waits. The zero value means none.
type batchQueue struct {
	pool         string
	bypassDenied bool
}

// ObserveBatchQueue records which lanes wait in the batch queue of one node pool.
func (p *Pool) ObserveBatchQueue(in msg.LanesQueued) {
	for _, l := range p.All() {
		if l.batchQueue.pool == in.Pool {
			l.batchQueue = batchQueue{}
		}
	}
	for _, id := range in.Lanes {
		if l := p.Get(id); l != nil {
			l.batchQueue = batchQueue{pool: in.Pool, bypassDenied: in.BypassDenied}
		}
	}
}

// InBatchQueue reports whether the lane waits in Nomad's batch queue. The queue is only polled, so an allocation or a
// failed placement overrides the last list.
func (l *Lane) InBatchQueue() bool {
	return l.batchQueue.pool != "" && l.rec.State == gang.LaneOpening && l.stage < Allocated && l.blockedSince.IsZero()
}

// BatchQueue names the queue of a lane that is InBatchQueue.
func (l *Lane) BatchQueue() string {
	return "the batch queue of Nomad's node pool " + l.batchQueue.pool
}

// CanBypassBatchQueue reports whether a new lane would avoid the queue that this one is in. That happens if the lane
// was opened just as the queue was added, or before an operator allowed the bypass.
func (l *Lane) CanBypassBatchQueue() bool { return !l.batchQueue.bypassDenied }
