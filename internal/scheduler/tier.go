package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/queue"
)

// tier is a service class with its pending and running gangs.
type tier struct {
	Tier
	rank  int // by priority, from 0
	holds *quotaHolds

	// Every pending gang is in one line and in one class.
	lines   []*line  // by tenant name
	classes []*class // by shape key
	queued  int

	running int         // GPUs
	groups  []*runGroup // by pool

	// credit is its unspent shortfall below min_share, in GPU-seconds.
	credit float64
	// blockedFor is how long it has continuously had a blocked gang. It is negative during
	// a slice that took more than the tier's share of a flood.
	blockedFor time.Duration
	// peaks holds the recent demand of the tiers that preempt it, oldest first.
	peaks []peak
	// leader is its first blocked gang. kept has led for so long that it stays first.
	leader, kept *pending
}

// line is one tenant's pending gangs in a tier, by arrival.
type line struct {
	tenant *fairshare.Account
	queue.Queue[*pending]
	deadlines deadlineIndex
	gpus      int // requested by the gangs that are not held
	// ordering identifies the ordering to which the cursor belongs.
	ordering uint64
}

// class is the pending gangs of one shape in a tier.
type class struct {
	shape *shape
	tier  *tier
	queue.Queue[*pending]
	subqueues []*subqueue // by tenant name
	gpus      int         // requested by the gangs that are not held
	wait      classWait
}

// subqueue is one tenant's gangs in a class, by arrival.
type subqueue struct {
	class  *class
	tenant *fairshare.Account
	queue.Queue[*pending]
	gpus int // requested by the gangs that are not held
	// skipped identifies the last ordering of the queue that left out its gangs, except those shorter than
	// skippedFrom, which may still end before a reservation. That halves with each failed search.
	skipped     uint64
	skippedFrom time.Duration
	wait        tenantWait
}

func (t *tier) findLine(tenant string) (int, bool) {
	return slices.BinarySearchFunc(t.lines, tenant, func(l *line, name string) int { return cmp.Compare(l.tenant.Name, name) })
}

func (c *class) findSubqueue(tenant string) (int, bool) {
	return slices.BinarySearchFunc(c.subqueues, tenant, func(s *subqueue, name string) int { return cmp.Compare(s.tenant.Name, name) })
}

// classOf finds or adds the class of a shape.
func (t *tier) classOf(s *shape) *class {
	at, _ := slices.BinarySearchFunc(t.classes, s.key, func(c *class, key string) int { return cmp.Compare(c.shape.key, key) })
	for ; at < len(t.classes) && t.classes[at].shape.key == s.key; at++ {
		if t.classes[at].shape == s {
			return t.classes[at]
		}
	}
	t.classes = slices.Insert(t.classes, at, &class{shape: s, tier: t})
	return t.classes[at]
}

func (w *pending) requested() int { return w.Spec.GPUs * btoi(!w.Held) }

func (t *tier) insert(w *pending) {
	at, found := t.findLine(w.tenant.Name)
	if !found {
		t.lines = slices.Insert(t.lines, at, &line{tenant: w.tenant})
	}
	t.lines[at].Insert(w.Seq, w, w.shortest)
	t.lines[at].deadlines.insert(w)
	t.lines[at].gpus += w.requested()

	c := t.classOf(w.shape)
	if at, found = c.findSubqueue(w.tenant.Name); !found {
		c.subqueues = slices.Insert(c.subqueues, at, &subqueue{class: c, tenant: w.tenant})
	}
	w.subqueue = c.subqueues[at]
	w.subqueue.Insert(w.Seq, w, w.shortest)
	c.Insert(w.Seq, w, w.shortest)
	c.gpus += w.requested()
	w.subqueue.gpus += w.requested()

	t.queued++
	w.flag()
}

func (t *tier) remove(w *pending) {
	at, _ := t.findLine(w.tenant.Name)
	l := t.lines[at]
	l.deadlines.remove(w)
	l.gpus -= w.requested()
	if l.Remove(w.Seq); len(l.All()) == 0 {
		t.lines = slices.Delete(t.lines, at, at+1)
	}

	w.wait.flagged = false
	s, c := w.subqueue, w.subqueue.class
	w.subqueue = nil
	c.Remove(w.Seq)
	c.gpus -= w.requested()
	s.gpus -= w.requested()
	if s.Remove(w.Seq); len(s.All()) == 0 {
		at, _ = c.findSubqueue(w.tenant.Name)
		c.subqueues = slices.Delete(c.subqueues, at, at+1)
	}
	if len(c.subqueues) == 0 {
		t.classes = slices.DeleteFunc(t.classes, func(o *class) bool { return o == c })
	}

	t.queued--
}

// outranks reports whether the tier may preempt a run by priority.
func (t *tier) outranks(r *run) bool { return slices.Contains(t.Preempts, r.tier.Name) }

func (e *Engine) tier(name string) *tier {
	for _, t := range e.tiers {
		if t.Name == name {
			return t
		}
	}
	return nil
}

// tierFor returns a gang's tier. For a gang that was accepted under a tier that has since
// been removed, it recreates that tier at the lowest priority.
func (e *Engine) tierFor(g Gang) *tier {
	t := e.tier(g.Spec.Tier)
	if t == nil && g.Accepted {
		t = &tier{Tier: Tier{Name: g.Spec.Tier}, rank: len(e.tiers), holds: &e.holds}
		e.tiers = append(e.tiers, t)
	}
	return t
}
