package coordinator

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// gangQueue moves queued gangs into and out of the engine, and holds back those
// that are backing off after a failure.
type gangQueue struct {
	*env
	gangs *gangTable
	// inEngine counts the gangs in the engine's queue.
	inEngine int

	resting map[gang.ID]*entry // backing off
	waited  map[string]*waits  // recent queue times, by tier

	avoiding       map[gang.ID]*entry // with entries in Avoid that have yet to expire
	avoidanceSwept time.Time
}

func newGangQueue(e *env, gangs *gangTable) *gangQueue {
	return &gangQueue{env: e, gangs: gangs, resting: make(map[gang.ID]*entry), waited: make(map[string]*waits), avoiding: make(map[gang.ID]*entry)}
}

// backOff keeps a queued gang from the engine until its notBefore.
func (q *gangQueue) backOff(g *entry) { q.resting[g.rec.ID] = g }

// backingOff reports whether only its notBefore keeps a gang from the engine.
func (q *gangQueue) backingOff(g *entry) bool {
	return g.rec.State == gang.Queued && !g.inEngine && !g.rec.Held && !g.rec.Blocked && q.gangs.templateProblem(g.rec.Template) == ""
}

// empty reports whether no gang is in the engine's queue or backing off.
func (q *gangQueue) empty() bool { return q.inEngine == 0 && len(q.resting) == 0 }

// setInEngine records whether a gang is in the engine's queue.
func (q *gangQueue) setInEngine(g *entry, in bool) {
	switch {
	case in && !g.inEngine:
		q.inEngine++
	case !in && g.inEngine:
		q.inEngine--
	}
	g.inEngine = in
}

// recentWaits returns the recent queue times of a tier in milliseconds, sorted.
func (q *gangQueue) recentWaits(tier string) []int64 {
	if w := q.waited[tier]; w != nil {
		return slices.Sorted(slices.Values(w.last))
	}
	return nil
}

// enqueueAll gives the engine all restored gangs that are ready to be placed.
func (q *gangQueue) enqueueAll() {
	var together scheduler.Together
	for _, g := range q.gangs.all() {
		q.trackAvoidance(g)
		if !g.rec.Blocked && !g.rec.State.Placed() && !g.rec.State.Terminal() && !q.now.Before(g.notBefore) && q.gangs.templateProblem(g.rec.Template) == "" {
			together = append(together, scheduler.Submit{Gang: q.estimator.forEngine(g)})
			q.setInEngine(g, true)
		}
	}
	if err := q.engine.tell(together); err != nil {
		q.fault("restore the queue: %w", err)
	}
}

// maxWaits is how many of the last waits of a tier are looked at.
const maxWaits = 256

// waits are the last waits of a tier, from acceptance to the first start, in
// milliseconds.
type waits struct {
	last []int64
	next int
}

func (q *gangQueue) enqueue(g *entry) {
	if !q.deciding() {
		return // it goes with the whole queue
	}
	if g.rec.Blocked || q.gangs.templateProblem(g.rec.Template) != "" {
		return
	}
	q.setInEngine(g, true)
	if err := q.engine.tell(scheduler.Submit{Gang: q.estimator.forEngine(g)}); err != nil {
		q.fault("requeue gang %s: %w", g.rec.ID, err)
	}
}

// dequeue takes a gang that waits from the engine.
func (q *gangQueue) dequeue(g *entry) {
	if !g.inEngine {
		return
	}
	q.setInEngine(g, false)
	if err := q.engine.tell(scheduler.Withdraw{ID: g.rec.ID}); err != nil {
		q.fault("dequeue: %w", err)
	}
}

// endRests queues the gangs whose pause after a failure is over.
func (q *gangQueue) endRests() {
	for _, id := range sortedIDs(q.resting) {
		g := q.resting[id]
		if q.now.Before(g.notBefore) {
			continue
		}
		delete(q.resting, id)
		if g.rec.State == gang.Queued && !g.inEngine {
			q.enqueue(g)
		}
	}
}

// waitOver notes that a gang starts for the first time.
func (q *gangQueue) waitOver(g *entry) {
	w := q.waited[g.rec.Tier]
	if w == nil {
		w = new(waits)
		q.waited[g.rec.Tier] = w
	}
	wait := max(0, gang.Millis(q.now)-g.rec.EligibleSince())
	if len(w.last) < maxWaits {
		w.last = append(w.last, wait)
		return
	}
	w.last[w.next] = wait
	w.next = (w.next + 1) % maxWaits
}
