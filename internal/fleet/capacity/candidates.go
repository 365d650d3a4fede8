package capacity

import (
	"cmp"
	"container/heap"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// candidate is a machine that can take a member of a class.
type candidate struct {
	*machine
	// offer may belong to any class that shares the queue: only its source and slots apply.
	offer *offer
	// at is freeAt when it was last looked at, and rank breaks ties.
	at   time.Duration
	rank int
}

func (c candidate) freeAt() time.Duration { return c.free[c.offer.slots-1] }

// machineQueue is a heap of candidates by the time that they are free. Bookings only
// delay that time, so stale entries are corrected when they reach the top.
type machineQueue struct {
	entries []candidate
	// listed counts the machines of each offer that have been considered.
	listed []int
}

func (q *machineQueue) Len() int      { return len(q.entries) }
func (q *machineQueue) Swap(i, j int) { q.entries[i], q.entries[j] = q.entries[j], q.entries[i] }
func (q *machineQueue) Push(x any)    { q.entries = append(q.entries, x.(candidate)) }

func (q *machineQueue) Less(i, j int) bool {
	a, b := &q.entries[i], &q.entries[j]
	return cmp.Or(cmp.Compare(a.at, b.at), a.rank-b.rank) < 0
}

func (q *machineQueue) Pop() any {
	last := q.entries[q.Len()-1]
	q.entries = q.entries[:q.Len()-1]
	return last
}

// popBy removes the candidate that is free first, if it is free by due.
func (q *machineQueue) popBy(due time.Duration) (candidate, bool) {
	for q.Len() > 0 && q.entries[0].at <= due {
		top := &q.entries[0]
		if top.at == top.freeAt() {
			return heap.Pop(q).(candidate), true
		}
		top.at = top.freeAt()
		heap.Fix(q, 0)
	}
	return candidate{}, false
}

// queueKey is equal for classes that prefer the same machines in the same order. They share
// a queue, because each booking must be corrected in every queue.
type queueKey struct {
	template, offers string
	need             gang.Need
}

func (r *round) queueFor(c *class) *machineQueue {
	var offers []byte
	for _, o := range c.offers {
		offers = fmt.Appendln(offers, slices.Index(r.sources, o.source), o.slots)
	}
	key := queueKey{c.template, string(offers), c.need}
	if r.queues[key] == nil {
		r.queues[key] = &machineQueue{listed: make([]int, len(c.offers))}
	}
	return r.queues[key]
}

// refill adds the machines that are new to a class's queue.
func (r *round) refill(c *class) {
	if c.queue == nil {
		c.queue = r.queueFor(c)
	}
	q := c.queue
	for i := range c.offers {
		o := &c.offers[i]
		for _, m := range o.machines[q.listed[i]:] {
			if r.fits(c, o, m) {
				q.entries = append(q.entries, candidate{m, o, m.free[o.slots-1], q.Len()})
				heap.Fix(q, q.Len()-1)
			}
		}
		q.listed[i] = len(o.machines)
	}
}

// tally collects candidates until enough of one GPU model meet a gang's topology.
type tally struct {
	members, segment int
	level            int // that the gang requires, or -1
	// partial has the incomplete segments by leaf, and whole the rest by required domain.
	partial, whole map[group][]candidate
}

type group struct{ gpu, domain string }

func (r *round) newTally(c *class, topology gang.Topology) *tally {
	t := &tally{members: c.members(), segment: 1}
	if t.members == 1 {
		return t
	}
	t.level, _ = r.Demand.Cluster.Level(topology.Require)
	t.partial = make(map[group][]candidate)
	t.whole = make(map[group][]candidate)
	if s := topology.Segment; s > 0 && t.members%s == 0 {
		t.segment = s
	}
	return t
}

// add returns the gang's machines once they are complete.
func (t *tally) add(c candidate) []candidate {
	if t.members == 1 {
		return []candidate{c}
	}
	leaf := group{c.offer.shape.GPU, c.leaf()}
	domain := group{c.offer.shape.GPU, c.domain(t.level)}
	t.partial[leaf] = append(t.partial[leaf], c)
	if len(t.partial[leaf]) < t.segment {
		return nil
	}
	t.whole[domain] = append(t.whole[domain], t.partial[leaf]...)
	delete(t.partial, leaf)
	if len(t.whole[domain]) < t.members {
		return nil
	}
	return t.whole[domain]
}
