package scheduler

import (
	"cmp"
	"container/heap"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/queue"
)

// class is the gangs of one shape that wait in one tier: once a tier holds all
// its reservations, most of its shapes are known not to fit, and their gangs are
// passed over together.
type class struct {
	shape     *shape
	tier      *tier
	subqueues []*subqueue // by the name of their tenant
	// tenants are those of the subqueues: to compare shares, these need not be touched.
	tenants []*fairshare.Account
	// guaranteed counts the subqueues of tenants to which GPUs are.
	guaranteed int
	// least is no more than any of its gangs takes.
	least time.Duration
	// code is what its gangs were told last that have none of their own, next what
	// they are to be told.
	code, next gang.Code
	// lostIn is the engine's room in which its gangs lost what they would have
	// fitted in, lostAt the decision, and spared the tenant that took it, if it was
	// one.
	lostIn, lostAt uint64
	spared         *fairshare.Account
	// triedIn is the decision in which no victims helped one of its gangs, behind the
	// number of claims that were before that one.
	triedIn uint64
	behind  int
}

// subqueue is those of one tenant, by their places. In a decision, those before the cursor
// have had their turn, or would not start in it.
type subqueue struct {
	tenant *fairshare.Account
	queue.Queue[*waiter]
	// ids are those of the waiters: all are told of at once, as a rule. Own counts
	// those who have a code of their own, and judged is the decision in which one was
	// last looked at by itself.
	ids    []gang.ID
	own    int
	judged uint64
}

// told lists the gangs to which the code of their class is news in a decision.
func (p *class) told(decision uint64) []gang.ID {
	n := 0
	for _, s := range p.subqueues {
		n += len(s.ids)
	}
	out := make([]gang.ID, 0, n)
	for _, s := range p.subqueues {
		out = s.told(out, decision)
	}
	return out
}

func (s *subqueue) told(out []gang.ID, decision uint64) []gang.ID {
	if s.own == 0 && s.judged != decision {
		return append(out, s.ids...)
	}
	for _, w := range s.All() {
		if !w.own && w.judged != decision {
			out = append(out, w.ID)
		}
	}
	return out
}

func (p *class) find(tenant string) (int, bool) {
	return slices.BinarySearchFunc(p.subqueues, tenant, func(s *subqueue, name string) int { return cmp.Compare(s.tenant.Name, name) })
}

// joinClass puts a gang among those of its shape.
func (t *tier) joinClass(w *waiter) {
	var p *class
	for _, o := range w.shape.classes {
		if o.tier == t {
			p = o
		}
	}
	if p == nil {
		p = &class{shape: w.shape, tier: t, least: w.shortest}
		w.shape.classes = append(w.shape.classes, p)
		t.classes = append(t.classes, p)
	}
	at, found := p.find(w.tenant.Name)
	if !found {
		p.subqueues, p.tenants = slices.Insert(p.subqueues, at, &subqueue{tenant: w.tenant}), slices.Insert(p.tenants, at, w.tenant)
		p.guaranteed += btoi(w.tenant.Guaranteed > 0)
	}
	p.least = min(p.least, w.shortest)
	s := p.subqueues[at]
	w.class, w.subqueue = p, s
	s.ids = slices.Insert(s.ids, s.Insert(w.Seq, w, w.shortest), w.ID)
	s.own += btoi(w.own)
}

// leaveClass takes a gang from among those of its shape.
func (t *tier) leaveClass(w *waiter) {
	p, s := w.class, w.subqueue
	s.own -= btoi(w.own)
	w.code, w.own, w.class, w.subqueue = w.told(), true, nil, nil
	i := s.Remove(w.Seq)
	s.ids = slices.Delete(s.ids, i, i+1)
	if len(s.All()) > 0 {
		return
	}
	at, _ := p.find(w.tenant.Name)
	p.subqueues, p.tenants = slices.Delete(p.subqueues, at, at+1), slices.Delete(p.tenants, at, at+1)
	p.guaranteed -= btoi(w.tenant.Guaranteed > 0)
	if len(p.subqueues) == 0 {
		same := func(o *class) bool { return o == p }
		w.shape.classes = slices.DeleteFunc(w.shape.classes, same)
		t.classes = slices.DeleteFunc(t.classes, same)
	}
}

// heads are the classes of a tier with the gang of each whose turn is next, as a
// heap: the least share of a tenant first, then the place.
type heads []head

type head struct {
	class    *class
	subqueue *subqueue
	first    *waiter
	share    float64 // of its tenant, which may have grown since
}

func (h heads) Len() int { return len(h) }
func (h heads) Less(i, j int) bool {
	if h[i].share != h[j].share {
		return h[i].share < h[j].share
	}
	return h[i].first.Seq < h[j].first.Seq
}
func (h heads) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *heads) Push(x any)   { *h = append(*h, x.(head)) }
func (h *heads) Pop() any {
	last := len(*h) - 1
	x := (*h)[last]
	*h = (*h)[:last]
	return x
}

// firstHopeful is first for a tier that holds all its reservations: of the gangs
// that might start, the one whose turn is next.
func (o *order) firstHopeful(t *tier) *waiter {
	if o.hopeful != t {
		o.hopeful = t
		o.gather(t)
	}
	for len(o.heads) > 0 {
		top := &o.heads[0]
		w := top.first
		fresh := top.share == o.e.shareOf(w)
		if fresh {
			top.subqueue.Advance()
		}
		if o.best(top) {
			heap.Fix(&o.heads, 0)
		} else {
			heap.Pop(&o.heads)
		}
		if fresh && !o.passed(t, w) {
			return w
		}
	}
	return nil
}

// gather makes the heads of a tier.
func (o *order) gather(t *tier) {
	o.heads = o.heads[:0]
	for _, p := range t.classes {
		if p.shape.pooled {
			o.e.skipFrom(p.shape, o.e.tooLongFrom(p))
		} else {
			o.e.despair(p)
		}
		if o.e.dead(p) {
			continue
		}
		for _, s := range p.subqueues {
			s.Rewind()
		}
		if h := (head{class: p}); o.best(&h) {
			o.heads = append(o.heads, h)
		}
	}
	heap.Init(&o.heads)
}

// best finds whose turn is next of a class, and reports whether there is anybody.
func (o *order) best(h *head) bool {
	h.first = nil
	if o.e.dead(h.class) {
		return false
	}
	for i, t := range h.class.tenants {
		if h.first != nil && t.Overtaken == 0 && o.e.share(t) > h.share {
			continue // whichever of its gangs is next
		}
		s := h.class.subqueues[i]
		if sh := h.class.shape; sh.longRound == o.e.round && o.e.skipsLong() {
			// A gang that was overtaken sorts earlier than those before it, so it must not be jumped to.
			s.SkipLong(sh.long, func(w *waiter) bool { return w.passed == 0 && w.round != o.e.round })
		}
		w, found := s.Seek(func(w *waiter) bool { return w.round == o.e.round })
		if !found {
			continue
		}
		share := o.e.shareOf(w)
		if h.first == nil || share < h.share || share == h.share && w.Seq < h.first.Seq {
			h.subqueue, h.first, h.share = s, w, share
		}
	}
	return h.first != nil
}

// despair notes that nobody's end could make room for a shape.
func (e *Engine) despair(p *class) {
	if p.shape.failed != e.room || !e.preempts(p.tier) || p.shape.futile[p.tier] == e.stand() {
		return
	}
	for _, z := range p.shape.sizes {
		if z.PerNode > 0 && z.Missing == "" && e.potentialOf(p.tier).MayFree(z) {
			return
		}
	}
	p.shape.futile[p.tier] = e.stand()
}

// dead reports whether no gang of a class could start, whoever were stopped.
func (e *Engine) dead(p *class) bool {
	s := p.shape
	if s.longRound == e.round && p.least >= s.long {
		return true
	}
	return s.failed == e.room && p.guaranteed == 0 && (!e.preempts(p.tier) || s.futile[p.tier] == e.stand())
}

func (e *Engine) preempts(t *tier) bool { return len(t.Preempts) > 0 && !e.cfg.Policy.NoPreemption }

// aside reports whether a gang waits for another thing than room.
func (e *Engine) aside(w *waiter) bool {
	return w.Held || w.plan != nil || e.capped(w) || e.now.Before(w.NotBefore)
}

// capped reports whether a gang would break its tenant's cap at every size.
func (e *Engine) capped(w *waiter) bool {
	most := w.tenant.MaxGPUs
	if most == 0 {
		return false
	}
	least := most + 1
	for _, z := range w.shape.sizes {
		least = min(least, z.GPUs())
	}
	return w.tenant.Running+w.tenant.Planned+least > most
}

// skipsLong reports whether a pass may jump over gangs that are too long to backfill.
// That changes how Wait decisions are grouped, which recordings from before warm
// pools depend on.
func (e *Engine) skipsLong() bool { return e.omitWaits || !e.cfg.Policy.NoWarmPools }
