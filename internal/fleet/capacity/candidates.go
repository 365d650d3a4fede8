package capacity

import (
	"cmp"
	"container/heap"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// candidate is a machine that can run one member of a class's gangs.
type candidate struct {
	*machine
	// offer may belong to any of the classes that share the queue. Only its source and slots are the same for all of them.
	offer *offer
	// cachedFreeAt is the last known result of freeAt. tieBreak orders candidates that are free at the same time.
	cachedFreeAt time.Duration
	tieBreak     int
}

// freeAt returns when the machine has enough free GPUs for a member, relative to the start of the round.
func (c candidate) freeAt() time.Duration { return c.freeAfter[c.offer.slots-1] }

// machineQueue is a heap of candidates, ordered by the time at which they are free. Bookings only delay that time, so
// stale entries are corrected when they reach the top.
type machineQueue struct {
	entries []candidate
	// considered counts, for each offer, the machines that refill has already looked at.
	considered []int
}

func (q *machineQueue) Len() int      { return len(q.entries) }
func (q *machineQueue) Swap(i, j int) { q.entries[i], q.entries[j] = q.entries[j], q.entries[i] }
func (q *machineQueue) Push(x any)    { q.entries = append(q.entries, x.(candidate)) }

func (q *machineQueue) Less(i, j int) bool {
	a, b := &q.entries[i], &q.entries[j]
	return cmp.Or(cmp.Compare(a.cachedFreeAt, b.cachedFreeAt), a.tieBreak-b.tieBreak) < 0
}

func (q *machineQueue) Pop() any {
	last := q.entries[q.Len()-1]
	q.entries = q.entries[:q.Len()-1]
	return last
}

// popBy removes and returns the candidate that is free first, provided that it is free by due.
func (q *machineQueue) popBy(due time.Duration) (candidate, bool) {
	for q.Len() > 0 && q.entries[0].cachedFreeAt <= due {
		top := &q.entries[0]
		if top.cachedFreeAt == top.freeAt() {
			return heap.Pop(q).(candidate), true
		}
		top.cachedFreeAt = top.freeAt()
		heap.Fix(q, 0)
	}
	return candidate{}, false
}

// queueKey is equal for classes that prefer the same machines in the same order. Such classes share one machineQueue.
// That saves time, because each booking makes an entry stale in every queue.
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
		r.queues[key] = &machineQueue{considered: make([]int, len(c.offers))}
	}
	return r.queues[key]
}

// refill adds the machines that are not yet in a class's queue.
func (r *round) refill(c *class) {
	if c.queue == nil {
		c.queue = r.queueFor(c)
	}
	q := c.queue
	for i := range c.offers {
		o := &c.offers[i]
		for _, m := range o.machines[q.considered[i]:] {
			if r.fits(c, o, m) {
				q.entries = append(q.entries, candidate{m, o, m.freeAfter[o.slots-1], q.Len()})
				heap.Fix(q, q.Len()-1)
			}
		}
		q.considered[i] = len(o.machines)
	}
}

// collector collects candidates until it has enough of one GPU model to satisfy a gang's topology.
type collector struct {
	members, segment int
	level            int // the topology level that the gang requires, or -1
	// partial holds the incomplete segments, keyed by leaf domain. complete holds the members of complete segments,
	// keyed by the domain of the required level.
	partial, complete map[domainKey][]candidate
}

type domainKey struct{ gpu, domain string }

func (r *round) newCollector(c *class, topology gang.Topology) *collector {
	coll := &collector{members: c.members(), segment: 1}
	if coll.members == 1 {
		return coll
	}
	coll.level, _ = r.Demand.Cluster.Level(topology.Require)
	coll.partial = make(map[domainKey][]candidate)
	coll.complete = make(map[domainKey][]candidate)
	if s := topology.Segment; s > 0 && coll.members%s == 0 {
		coll.segment = s
	}
	return coll
}

// add adds a candidate. It returns the gang's machines once there are enough, and nil until then.
func (coll *collector) add(c candidate) []candidate {
	if coll.members == 1 {
		return []candidate{c}
	}
	leaf := domainKey{c.offer.shape.GPU, c.leaf()}
	domain := domainKey{c.offer.shape.GPU, c.domain(coll.level)}
	coll.partial[leaf] = append(coll.partial[leaf], c)
	if len(coll.partial[leaf]) < coll.segment {
		return nil
	}
	coll.complete[domain] = append(coll.complete[domain], coll.partial[leaf]...)
	delete(coll.partial, leaf)
	if len(coll.complete[domain]) < coll.members {
		return nil
	}
	return coll.complete[domain]
}
