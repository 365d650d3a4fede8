package state

import (
	"cmp"
	"maps"
	"slices"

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
	// OrgHeads lists each organization's first blocked gang within a guarantee, as of the last pass.
	OrgLeaders []*Pending
	// unresolved is set if a gang may have an unresolved shape.
	unresolved bool
	// LastOrderingID is the ID of the newest order.Ordering, an iterator over this queue.
	Orderings uint64
}

func newQueue(shapes *shape.Table) *Queue {
	return &Queue{Shapes: shapes, ByID: make(map[gang.ID]*Pending)}
}

// Add queues a gang.
func (q *Queue) Add(w *Pending) {
	q.ByID[w.ID] = w
	q.Shapes.Enqueue(w.Shape)
	q.unresolved = q.unresolved || w.Shape.Unresolved()
	w.Tenant.AddWaiting(1)
	w.Tier.Insert(w)
	if !w.NotBefore.IsZero() {
		q.Backoff = append(q.Backoff, w)
	}
	if w.Displaced.Matters() {
		at, _ := slices.BinarySearchFunc(q.Displaced, w, BySeq)
		q.Displaced = slices.Insert(q.Displaced, at, w)
	}
	if w.AwaitsUpload() {
		at, _ := slices.BinarySearchFunc(q.Uploading, w, BySeq)
		q.Uploading = slices.Insert(q.Uploading, at, w)
	}
}

// Remove undoes Add.
func (q *Queue) Remove(w *Pending) {
	delete(q.ByID, w.ID)
	q.Shapes.Dequeue(w.Shape)
	w.Tenant.AddWaiting(-1)
	w.Tier.Remove(w)
	if !w.NotBefore.IsZero() {
		q.Backoff = slices.DeleteFunc(q.Backoff, func(o *Pending) bool { return o == w })
	}
	if w.Displaced.Matters() {
		q.Displaced = slices.DeleteFunc(q.Displaced, func(o *Pending) bool { return o == w })
	}
	if w.AwaitsUpload() {
		q.Uploading = slices.DeleteFunc(q.Uploading, func(o *Pending) bool { return o == w })
	}
}

// Where lists the gangs that match, sorted by arrival.
func (q *Queue) Where(match func(*Pending) bool) []*Pending {
	var out []*Pending
	for w := range maps.Values(q.ByID) {
		if match(w) {
			out = append(out, w)
		}
	}
	slices.SortFunc(out, BySeq)
	return out
}

// Reshape recomputes the shapes of the given gangs. It removes the gangs in reverse order, because removing many from
// the start of a list takes quadratic time.
func (q *Queue) Reshape(gangs ...*Pending) {
	for _, w := range slices.Backward(gangs) {
		q.Remove(w)
	}
	for _, w := range gangs {
		q.addReshaped(w)
	}
}

// Amend applies a change on which a gang's shape or demand depends. The gang keeps its position.
func (q *Queue) Amend(w *Pending, change func()) {
	q.Remove(w)
	change()
	q.addReshaped(w)
}

func (q *Queue) addReshaped(w *Pending) {
	w.Accepted = true
	if s, err := q.Shapes.Of(w.Gang); err == nil {
		w.SetShape(s)
	}
	q.Add(w)
}

// ResolveShapes gives a shape to the gangs that arrived before any suitable node.
func (e *Engine) ResolveShapes() {
	if q := e.Queue; q.unresolved && len(e.Cluster.Nodes()) > 0 {
		q.unresolved = false
		q.Reshape(q.Where(func(w *Pending) bool { return w.Shape.Unresolved() })...)
	}
}

// Holder returns the pending gang that holds r, or nil if r belongs to a plan.
func (q *Queue) Holder(r *reservation.Reservation) *Pending {
	if w := q.ByID[r.Owner]; w != nil && w.Reservation == r {
		return w
	}
	return nil
}

// BySeq orders gangs by arrival.
func BySeq(a, b *Pending) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.ID, b.ID)) }
