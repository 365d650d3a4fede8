package state

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/shape"
)

// Queue indexes the pending gangs. Their tiers hold them in order.
type Queue struct {
	Shapes *shape.Table
	ByID   map[gang.ID]*Pending
	// Backoff lists the gangs with a NotBefore, and Reserved lists the gangs with a reservation.
	Backoff, Reserved []*Pending
	// Displaced lists the gangs whose displacement may still matter.
	Displaced []*Pending
	// Uploading lists the gangs that can start nowhere until their checkpoint upload ends, sorted by arrival.
	Uploading []*Pending
	// SkippedLoad lists the gangs with a SkippedLoadAt.
	SkippedLoad []*Pending
	// OrgHeads lists each organization's first blocked gang within a guarantee, as of the last pass.
	OrgHeads []*Pending
	// unresolved is set if a gang may have an unresolved shape.
	unresolved bool
	// LastOrderingID is the ID of the newest order.Ordering, an iterator over this queue.
	LastOrderingID uint64
}

func newQueue(shapes *shape.Table) *Queue {
	return &Queue{Shapes: shapes, ByID: make(map[gang.ID]*Pending)}
}

// Add queues a gang.
func (q *Queue) Add(pending *Pending) {
	q.ByID[pending.ID] = pending
	q.Shapes.Enqueue(pending.Shape)
	q.unresolved = q.unresolved || pending.Shape.Unresolved()
	pending.Tenant.AddWaiting(1)
	pending.Tier.Insert(pending)
	if !pending.NotBefore.IsZero() {
		q.Backoff = append(q.Backoff, pending)
	}
	if !pending.SkippedLoadAt.IsZero() {
		q.SkippedLoad = append(q.SkippedLoad, pending)
	}
	if pending.Displaced.Matters() {
		at, _ := slices.BinarySearchFunc(q.Displaced, pending, BySeq)
		q.Displaced = slices.Insert(q.Displaced, at, pending)
	}
	if pending.AwaitsUpload() {
		at, _ := slices.BinarySearchFunc(q.Uploading, pending, BySeq)
		q.Uploading = slices.Insert(q.Uploading, at, pending)
	}
}

// Remove undoes Add.
func (q *Queue) Remove(pending *Pending) {
	delete(q.ByID, pending.ID)
	q.Shapes.Dequeue(pending.Shape)
	pending.Tenant.AddWaiting(-1)
	pending.Tier.Remove(pending)
	if !pending.NotBefore.IsZero() {
		q.Backoff = slices.DeleteFunc(q.Backoff, func(o *Pending) bool { return o == pending })
	}
	if !pending.SkippedLoadAt.IsZero() {
		q.SkippedLoad = slices.DeleteFunc(q.SkippedLoad, func(o *Pending) bool { return o == pending })
	}
	if pending.Displaced.Matters() {
		q.Displaced = slices.DeleteFunc(q.Displaced, func(o *Pending) bool { return o == pending })
	}
	if pending.AwaitsUpload() {
		q.Uploading = slices.DeleteFunc(q.Uploading, func(o *Pending) bool { return o == pending })
	}
}

// RecordSkippedLoad records that a gang waits for warm lanes rather than load its model. Only the first time counts.
func (q *Queue) RecordSkippedLoad(pending *Pending, now time.Time) {
	if pending.SkippedLoadAt.IsZero() {
		pending.SkippedLoadAt = now
		q.SkippedLoad = append(q.SkippedLoad, pending)
	}
}

// Where lists the gangs that match, sorted by arrival.
func (q *Queue) Where(match func(*Pending) bool) []*Pending {
	var out []*Pending
	for pending := range maps.Values(q.ByID) {
		if match(pending) {
			out = append(out, pending)
		}
	}
	slices.SortFunc(out, BySeq)
	return out
}

// Reshape recomputes the shapes of the given gangs. It removes the gangs in reverse order, because removing many from
// the start of a list takes quadratic time.
func (q *Queue) Reshape(gangs ...*Pending) {
	for _, pending := range slices.Backward(gangs) {
		q.Remove(pending)
	}
	for _, pending := range gangs {
		q.addReshaped(pending)
	}
}

// Amend applies a change on which a gang's shape or demand depends. The gang keeps its position.
func (q *Queue) Amend(pending *Pending, change func()) {
	q.Remove(pending)
	change()
	q.addReshaped(pending)
}

func (q *Queue) addReshaped(pending *Pending) {
	pending.Accepted = true
	q.RefreshShape(pending)
	q.Add(pending)
}

// RefreshShape recomputes the shape of a gang that is not in the queue.
func (q *Queue) RefreshShape(pending *Pending) {
	if s, err := q.Shapes.Of(pending.Gang); err == nil {
		pending.SetShape(s)
	}
}

// ResolveShapes gives a shape to the gangs that arrived before any suitable node.
func (e *Engine) ResolveShapes() {
	if q := e.Queue; q.unresolved && len(e.Cluster.Nodes()) > 0 {
		q.unresolved = false
		q.Reshape(q.Where(func(pending *Pending) bool { return pending.Shape.Unresolved() })...)
	}
}

// Holder returns the pending gang that holds r, or nil if r belongs to a plan.
func (q *Queue) Holder(r *reservation.Reservation) *Pending {
	if pending := q.ByID[r.Owner]; pending != nil && pending.Reservation == r {
		return pending
	}
	return nil
}

// BySeq orders gangs by arrival.
func BySeq(a, b *Pending) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.ID, b.ID)) }
