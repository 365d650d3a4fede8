package gangs

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// maxReordered limits the gangs that one reorder moves, so that it fits in one transaction. A partial reorder could
// leave two gangs with the same position, and a new leader could not restore that queue.
const maxReordered = gang.MaxBatch - 10

// orderBytes is the maximum size that a new position adds to a record.
const orderBytes = 32

// Waiting returns a queued gang, or the error for a request that needs one.
func (q *Queue) Waiting(id gang.ID) (*Gang, error) {
	g := q.gangs.Get(id)
	switch {
	case g == nil:
		return nil, gang.ErrNotFound
	case !q.step.Deciding():
		return nil, step.ErrReconciling
	case g.rec.State != gang.Queued:
		return nil, fmt.Errorf("state is %s: %w", g.rec.State, gang.ErrNotWaiting)
	}
	return g, nil
}

// SetHeld holds or releases a gang. A tenant's hold does not replace an operator's.
func (q *Queue) SetHeld(g *Gang, held bool, by gang.Actor) {
	operator := held && (g.rec.OperatorHold || by == gang.ByOperator)
	if g.rec.Held == held && g.rec.OperatorHold == operator {
		return
	}
	r := q.gangs.edit(g)
	if r.Held && !held && r.State == gang.Queued { // a hold is not a wait for GPUs
		r.Times.Queued = max(r.Times.Queued, gang.Millis(q.step.Now()))
	}
	r.Held = held
	r.OperatorHold = operator
	q.gangs.pipelines.revisit(g)
	if g.inEngine {
		q.ReportHeld(g)
	}
}

// ReportHeld reports to the engine whether a gang in its queue is held.
func (q *Queue) ReportHeld(g *Gang) {
	q.engine.Report(scheduler.Hold{ID: g.rec.ID, Held: q.describer.Held(g)}, "hold or release")
}

// MoveTo moves a gang within the queue of its tenant and tier. The gang exchanges positions with the gangs that it
// passes, so other tenants are unaffected.
func (q *Queue) MoveTo(g *Gang, in msg.ReorderRequest) error {
	if why := q.templates.Problem(g.rec.Template); why != "" {
		return fmt.Errorf("no queue position while %s: %w", why, gang.ErrNotWaiting)
	}
	if g.rec.Blocked {
		return fmt.Errorf("no queue position while it waits for a dependency or for its turn in an array: %w", gang.ErrNotWaiting)
	}
	if !g.inEngine {
		return fmt.Errorf("no queue position while backing off until %s: %w", g.notBefore.UTC().Format("15:04:05"), gang.ErrNotWaiting)
	}
	queued := slices.DeleteFunc(slices.Clone(q.gangs.All()), func(o *Gang) bool { return !o.inEngine || o.Workload() != g.Workload() })
	slices.SortFunc(queued, func(a, b *Gang) int { return cmp.Compare(a.queueOrder(), b.queueOrder()) })
	from := slices.Index(queued, g)
	to := 0
	switch {
	case in.Before == in.ID:
		to = from
	case in.Before != "":
		to = slices.IndexFunc(queued, func(o *Gang) bool { return o.rec.ID == in.Before })
		if to < 0 {
			return gang.Refuse("%s is not a queued gang of tenant %s in tier %s; gangs can only be reordered within one tenant and tier", in.Before, g.rec.Tenant, g.rec.Tier)
		}
		if to > from {
			to--
		}
	case in.Last:
		to = len(queued) - 1
	}
	low, high := min(from, to), max(from, to)
	if high-low >= maxReordered {
		return gang.Refuse("the move would reorder %d gangs, over the limit of %d; use several smaller moves", high-low+1, maxReordered)
	}
	bytes := 0
	for _, o := range queued[low : high+1] {
		bytes += len(gang.RecordKey(o.rec.ID)) + len(gang.Encode(&o.rec)) + orderBytes
	}
	if bytes > gang.MaxBatchBytes {
		return gang.Refuse("the move would rewrite %d gangs totaling %d bytes, over the transaction limit of %d; use several smaller moves",
			high-low+1, bytes, gang.MaxBatchBytes)
	}
	q.permutePositions(queued[low:high+1], from-low, to-low)
	return nil
}

// permutePositions moves queued[from] to the index to. The gangs keep the same set of queue positions, which they get
// in their new order.
func (q *Queue) permutePositions(queued []*Gang, from, to int) {
	if from == to {
		return
	}
	positions := make([]uint64, len(queued))
	for i, o := range queued {
		positions[i] = o.queueOrder()
	}
	reordered := slices.Insert(slices.Delete(slices.Clone(queued), from, from+1), to, queued[from])
	ev := make(scheduler.Reorder, len(reordered))
	q.step.EndBatch()
	for i, o := range reordered {
		ev[i] = scheduler.Place{ID: o.rec.ID, Seq: positions[i]}
		r := q.gangs.edit(o)
		r.Order = positions[i]
		if r.Order == r.Seq {
			r.Order = 0
		}
	}
	q.step.EndBatch() // store the new positions atomically
	q.engine.Report(ev, "reorder")
}
