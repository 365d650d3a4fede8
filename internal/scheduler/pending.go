package scheduler

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// pending is a gang in the queue.
type pending struct {
	wait waitState
	Gang
	tier   *tier
	tenant *fairshare.Account
	shape  *shape
	sizes  []placement.Size // those of the shape, with this gang's run times
	// subqueue is nil once the gang has left the queue.
	subqueue *subqueue

	// estimate covers the whole run, at the preferred size and speed 1. shortest is a lower
	// bound on the remaining run time, at any size and on any GPU model.
	estimate, shortest time.Duration
	// reviewedAt is the time of its last review. draining is set if that reserved GPUs whose runs it will displace.
	reviewedAt time.Time
	draining   bool
	displaced  displacement
	// expectedStart is when it should get its GPUs, if it is first in a quota.
	expectedStart time.Time
	// leading is how long it has been the first blocked gang of its tier.
	leading time.Duration
	// orgLeaderSince is zero unless it is its organization's leader.
	orgLeaderSince time.Time
	// passed counts the GPUs held by later gangs of its organization that backfilled past it.
	passed int
	// turn identifies the last ordering of the queue that yielded it.
	turn uint64

	// reservation is nil unless it held one in the last decision, or holds one in this.
	reservation *reservation.Reservation
	promise     promise
	// pricedAt is when all its options were last priced at the front of its tier.
	pricedAt time.Time
	plan     *plan
}

func bySeq(a, b *pending) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.ID, b.ID)) }

func (w *pending) queued() bool { return w != nil && w.subqueue != nil }

// setShape sets the shape and everything that is derived from it.
func (w *pending) setShape(s *shape) {
	w.shape, w.sizes = s, s.sizesFor(w.Spec)
	w.shortest = w.shortestRun()
}

// shortestAt is a lower bound on the remaining run time at a size.
func (w *pending) shortestAt(z *placement.Size) time.Duration {
	speed := 1.0
	for _, v := range w.shape.speed {
		speed = max(speed, v)
	}
	return time.Duration(float64(w.estimate-w.Done) * z.Slower / speed)
}

func (w *pending) shortestRun() time.Duration {
	shortest := time.Duration(math.MaxInt64)
	for i := range w.sizes {
		shortest = min(shortest, w.shortestAt(&w.sizes[i]))
	}
	return shortest
}

// timing describes the remaining work for a start at now.
func (w *pending) timing(now time.Time) placement.Timing {
	t := placement.Timing{Now: now, Model: w.shape.lane, Load: w.shape.load, Wake: w.shape.wake, Work: w.estimate - w.Done, Speed: w.shape.speed}
	if c := w.Spec.Checkpoint; c != nil && w.Done > 0 {
		t.Restore = c.Restore
	}
	return t
}

func (w *pending) fewestGPUs() int {
	return min(w.sizes[0].GPUs(), w.sizes[len(w.sizes)-1].GPUs())
}

// deferred returns the code of a gang that waits for something other than free GPUs, and
// therefore blocks nobody. It is empty for other gangs.
func (e *Engine) deferred(w *pending) gang.Code {
	switch {
	case w.Held:
		return gang.CodeHeld
	case w.plan != nil: // which already counts against the quota
		return gang.CodeVictims
	case w.overQuota():
		return gang.CodeQuota
	case e.backsOff(w):
		return gang.CodeBackoff
	}
	return ""
}

// backsOff reports whether a gang waits after a failure, or for a restart to be worthwhile.
func (e *Engine) backsOff(w *pending) bool {
	return e.now.Before(w.NotBefore) || w.displaced.Payback > 0 && e.now.Before(e.restartsAt(w))
}

// resetPosition drops the position that a gang earned by leading its tier.
func (w *pending) resetPosition() {
	if w.leading = 0; w.tier.kept == w {
		w.tier.kept = nil
	}
}

// smallest is the fewest GPUs on which a gang can run.
func smallest(s *gang.Spec) int {
	if len(s.Elastic) > 0 {
		return s.Elastic[0].GPUs
	}
	return s.GPUs
}

// pendingQueue indexes the pending gangs. Their tiers hold them in order.
type pendingQueue struct {
	shapes *shapeTable
	byID   map[gang.ID]*pending
	// backoff lists the gangs with a NotBefore, and reserved those with a reservation.
	backoff, reserved []*pending
	// displaced lists the gangs whose displacement may still matter.
	displaced []*pending
	// orgLeaders lists the organizations' leaders as of the last pass.
	orgLeaders []*pending
	// unresolved is set if a gang may have an unresolved shape.
	unresolved bool
	// orderings counts the orderings of the queue.
	orderings uint64
}

func newPendingQueue(shapes *shapeTable) *pendingQueue {
	return &pendingQueue{shapes: shapes, byID: make(map[gang.ID]*pending)}
}

// admit checks a gang against the idle, healthy cluster, without queueing it. Its error is
// a *gang.RefusedError.
func (q *pendingQueue) admit(g Gang, t *tier, tenant *fairshare.Account) (*pending, error) {
	s, err := q.shapes.of(g)
	if err != nil {
		return nil, err
	}
	w := &pending{Gang: g, tier: t, tenant: tenant, estimate: estimateOf(g.Spec, g.Done)}
	w.setShape(s)
	if quota := tenant.MaxGPUs; quota > 0 && !g.Accepted && w.fewestGPUs() > quota {
		return nil, gang.OverQuota.Refuse("gpus", "%d requested, but tenant %q has a quota of %d (max_gpus)", w.fewestGPUs(), g.Spec.Tenant, quota)
	}
	if org := tenant.Parent(); org != nil && org.MaxGPUs > 0 && !g.Accepted && w.fewestGPUs() > org.MaxGPUs {
		return nil, gang.OverQuota.Refuse("gpus", "%d requested, but organization %q has a quota of %d; an operator can change max_gpus in its organization block",
			w.fewestGPUs(), org.Name, org.MaxGPUs)
	}
	return w, nil
}

func (q *pendingQueue) add(w *pending) {
	q.byID[w.ID] = w
	q.shapes.enqueue(w.shape)
	q.unresolved = q.unresolved || w.shape.unresolved()
	w.tenant.AddWaiting(1)
	w.tier.insert(w)
	if !w.NotBefore.IsZero() {
		q.backoff = append(q.backoff, w)
	}
	if w.displaced.matters() {
		at, _ := slices.BinarySearchFunc(q.displaced, w, bySeq)
		q.displaced = slices.Insert(q.displaced, at, w)
	}
}

func (q *pendingQueue) remove(w *pending) {
	delete(q.byID, w.ID)
	q.shapes.dequeue(w.shape)
	w.tenant.AddWaiting(-1)
	w.tier.remove(w)
	if !w.NotBefore.IsZero() {
		q.backoff = slices.DeleteFunc(q.backoff, func(o *pending) bool { return o == w })
	}
	if w.displaced.matters() {
		q.displaced = slices.DeleteFunc(q.displaced, func(o *pending) bool { return o == w })
	}
}

// where lists the gangs that match, by arrival.
func (q *pendingQueue) where(match func(*pending) bool) []*pending {
	var out []*pending
	for w := range maps.Values(q.byID) {
		if match(w) {
			out = append(out, w)
		}
	}
	slices.SortFunc(out, bySeq)
	return out
}

// reshape derives the shapes of some gangs again. It removes them from the back, because
// removing many from the front takes quadratic time.
func (q *pendingQueue) reshape(gangs ...*pending) {
	for _, w := range slices.Backward(gangs) {
		q.remove(w)
	}
	for _, w := range gangs {
		w.Accepted = true
		if s, err := q.shapes.of(w.Gang); err == nil {
			w.setShape(s)
		}
		q.add(w)
	}
}

// resolveShapes gives a shape to the gangs that arrived before any suitable node.
func (e *Engine) resolveShapes() {
	if q := e.queue; q.unresolved && len(e.cluster.Nodes()) > 0 {
		q.unresolved = false
		q.reshape(q.where(func(w *pending) bool { return w.shape.unresolved() })...)
	}
}
