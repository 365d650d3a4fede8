package scheduler

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// block is what becomes of a gang that does not start in its turn. The first
// few of a tier hold a future start.
func (e *Engine) block(w *waiter, sizes []size, why obstacle) verdict {
	if w.shape.failed == e.room && w.shape.stuck {
		e.waits(w, forRoom)
		return stuck
	}
	if w.tier.reserved < e.maxReserved() && !e.cfg.Policy.NoBackfill {
		if c := e.claimFor(w, sizes); c != nil {
			w.tier.reserved++
			w.claims = e.round
			e.addClaim(c)
		}
	}
	switch {
	case why.code != "":
		w.ahead = why.ahead
		e.waits(w, why.code)
	case e.tooLong(w):
		e.waits(w, w.shape.longWhy)
	default:
		e.waits(w, forRoom)
	}
	return blocked
}

// tellStarts tells of the future starts that this decision left.
func (e *Engine) tellStarts() {
	for _, c := range e.claims {
		if c.owner != nil && c.owner.plan == nil && e.waiting[c.owner.ID] == c.owner {
			e.tellStart(c.owner, e.startOf(c))
		}
	}
}

// startOf is when the owner of a claim should start.
func (e *Engine) startOf(c *claim) time.Time {
	return time.Unix(0, max(c.start, e.now.UnixNano())).In(e.now.Location())
}

// tellStart tells of a future start that is new, or another than before.
func (e *Engine) tellStart(w *waiter, at time.Time) {
	if w.start.Equal(at) {
		return
	}
	r := Reserve{ID: w.ID, Start: at}
	if !w.start.IsZero() && at.After(w.start) {
		switch {
		case e.overran:
			r.MovedBy = "overrun"
		case e.lessRoom:
			r.MovedBy = "capacity"
		default:
			r.MovedBy = "order"
		}
	}
	e.promise(w, at)
	w.start = at
	e.decide(r)
}

// earliest finds when and where a gang should be able to start, as running
// gangs end by their estimates and those before it in the order run first. Of
// its sizes it is the one that can start first, and of those the one that ends
// first.
func (e *Engine) earliest(w *waiter, sizes []size) *claim {
	e.refresh()
	best := berth{from: never, until: never}
	for z := range e.bids(w, sizes) {
		e.descend(e.cluster.Root(), -1, z.require, func(d *cluster.Domain) bool {
			return d.NodesWith(cluster.Usable, z.on, z.perNode) >= z.members
		}, func(d *cluster.Domain) {
			best = best.or(berth{bid: z, domain: d, at: e.whenFree(d, z, best.from)}, e.now)
		})
	}
	if best = e.intoGap(w, sizes, best); best.domain == nil {
		return nil
	}
	at := e.again(w, best)
	if at == nil {
		at = e.chooseAt(best)
	}
	return &claim{owner: w, from: best.from, start: best.from, until: best.until, at: at}
}

// again is what a gang had a claim to last, if it can have that as soon as anything
// else; nil if it cannot. Were it to choose anew among GPUs that are as good, it could
// take those that one behind it was to have, and had no need to lose.
func (e *Engine) again(w *waiter, b berth) []hold {
	last := e.lastClaim(w)
	if last == nil || !b.heldBy(last.at, b.on) {
		return nil
	}
	for _, h := range last.at {
		n := h.bay.node
		if e.bay(n) != h.bay || !n.GoneAt.IsZero() || !b.takes(n, cluster.Usable) || e.roomy(h.bay, b.need) > b.from {
			return nil
		}
		for m := h.gpus; m != 0; m &= m - 1 {
			if !n.Usable().Has(m&-m) || !h.bay.leaves(m.First(), b.from, b.lasts) {
				return nil
			}
		}
	}
	return last.at
}

// heldBy reports whether GPUs are of a model, or of one where none is named, and of
// the shape and kind that a request asks for: a node may have come back as another than
// it was when they were chosen.
func (r request) heldBy(at []hold, model string) bool {
	if len(at) == 0 || len(at) != r.members {
		return false
	}
	model = cmp.Or(model, at[0].bay.node.Model)
	for i, h := range at {
		n, first := h.bay.node, at[0].bay.node
		if r.segment > 0 {
			first = at[i/r.segment*r.segment].bay.node
		}
		if n.Model != model || n.MemoryMiB < r.memoryMiB || r.noSpot && n.Spot {
			return false
		}
		if h.gpus.Count() != r.perNode || r.require >= 0 && n.Domain(r.require) != at[0].bay.node.Domain(r.require) || r.segment > 0 && !sameLeaf(n, first) {
			return false
		}
	}
	return true
}

// bid is a size at which a gang would run on GPUs of one model, and how long it would
// take there.
type bid struct {
	request
	on    string
	lasts time.Duration
}

// bids are those of a gang that the cluster, as it is, could ever meet.
func (e *Engine) bids(w *waiter, sizes []size) iter.Seq[bid] {
	return func(yield func(bid) bool) {
		for _, z := range sizes {
			r := e.relax(z.request)
			if r.perNode == 0 || r.missing != "" {
				continue
			}
			for _, model := range e.modelsFor(r) {
				if !yield(bid{r, model, w.startup(false) + w.left(z, model)}) {
					return
				}
			}
		}
	}
}

// berth is a domain with the time from which it has room for a gang.
type berth struct {
	bid
	domain          *cluster.Domain
	at, from, until int64
	inGap           bool // others have a claim to its GPUs later
}

// or is the better one of two berths, of which the other's beginning and end are yet
// to be found: the one that is free first, then the one where the gang ends first.
func (b berth) or(o berth, now time.Time) berth {
	if o.at == never {
		return b
	}
	o.from = max(o.at, now.UnixNano())
	o.until = nanos(o.from, o.lasts)
	if o.from < b.from || o.from == b.from && o.until < b.until {
		return o
	}
	return b
}

// opening is a node with the time from which it could take a member.
type opening struct {
	bay *bay
	at  int64
}

// openings lists the nodes of a domain that could take a member by some time.
func (e *Engine) openings(d *cluster.Domain, z bid, by int64) []opening {
	e.scratch = e.scratch[:0]
	if z.perNode > len(e.calendar.times) {
		return nil
	}
	times := e.calendar.times[z.perNode-1]
	eachLeaf(d, func(leaf *cluster.Domain) {
		if leaf.NodesWith(cluster.Usable, z.on, z.perNode) == 0 {
			return
		}
		for i, index := range leaf.Indexes() {
			if at := times[index]; at <= by && at != never {
				n := leaf.Nodes()[i]
				if n.Model != z.on || n.MemoryMiB < z.memoryMiB || !z.takes(n, cluster.Usable) {
					continue
				}
				if at = max(at, e.roomy(e.bays[index], z.need)); at <= by && at != never {
					e.scratch = append(e.scratch, opening{e.bays[index], at})
				}
			}
		}
	})
	return e.scratch
}

// eachLeaf visits the domains of the narrowest level within one.
func eachLeaf(d *cluster.Domain, visit func(*cluster.Domain)) {
	if len(d.Children()) == 0 {
		visit(d)
		return
	}
	for _, k := range d.Children() {
		eachLeaf(k, visit)
	}
}

// whenFree is the first time at which a domain has room for all members at
// once, for as long as they take, if that is no later than by.
func (e *Engine) whenFree(d *cluster.Domain, z bid, by int64) int64 {
	if len(e.closing) > 0 {
		return e.whenOpen(e.openings(d, z, by), z, by)
	}
	if z.segment == 0 && e.exact(&z.request, z.on) && len(e.cluster.Models()) == 1 {
		return e.soon(d, z.request, by)
	}
	open := e.openings(d, z, by)
	if len(open) < z.members {
		return never
	}
	times := e.firsts[:0]
	if z.segment == 0 {
		for _, o := range open {
			times = append(times, o.at)
		}
		e.firsts = times
		slices.Sort(times)
		return times[z.members-1]
	}
	for _, s := range segmentsOf(open, z.segment) {
		times = append(times, s[len(s)-1].at)
	}
	e.firsts = times
	if len(times) < z.members/z.segment {
		return never
	}
	slices.Sort(times)
	return times[z.members/z.segment-1]
}

// soon is whenFree where any node will do that has the GPUs: it keeps the
// earliest times that it has seen as a heap, the latest of them at its top.
func (e *Engine) soon(d *cluster.Domain, r request, by int64) int64 {
	if r.perNode > len(e.calendar.times) {
		return never
	}
	times, heap := e.calendar.times[r.perNode-1], e.firsts[:0]
	eachLeaf(d, func(leaf *cluster.Domain) {
		for _, index := range leaf.Indexes() {
			at := times[index]
			if at > by || at == never {
				continue
			}
			if len(heap) < r.members {
				heap = append(heap, at)
				siftUp(heap)
			} else if at < heap[0] {
				heap[0] = at
				siftDown(heap)
			} else {
				continue
			}
			if len(heap) == r.members {
				by = heap[0]
			}
		}
	})
	e.firsts = heap
	if len(heap) < r.members {
		return never
	}
	return heap[0]
}

func siftUp(h []int64) {
	for i := len(h) - 1; i > 0 && h[i] > h[(i-1)/2]; i = (i - 1) / 2 {
		h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
	}
}

func siftDown(h []int64) {
	for i := 0; 2*i+1 < len(h); {
		k := 2*i + 1
		if k+1 < len(h) && h[k+1] > h[k] {
			k++
		}
		if h[k] <= h[i] {
			return
		}
		h[i], h[k] = h[k], h[i]
		i = k
	}
}

// segmentsOf parts openings into segments, each within one domain of the
// narrowest level, the earliest ones together.
func segmentsOf(open []opening, segment int) [][]opening {
	var out [][]opening
	for len(open) > 0 {
		n := 1
		for n < len(open) && sameLeaf(open[n].bay.node, open[0].bay.node) {
			n++
		}
		leaf := open[:n]
		slices.SortStableFunc(leaf, func(a, b opening) int { return cmp.Compare(a.at, b.at) })
		for at := 0; at+segment <= n; at += segment {
			out = append(out, leaf[at:at+segment])
		}
		open = open[n:]
	}
	return out
}

// chooseAt chooses the GPUs that a gang has a claim to from a time on: those
// that come free last, so that others may use the rest meanwhile.
func (e *Engine) chooseAt(b berth) []hold {
	if b.inGap {
		e.openGaps(b.bid)
		defer e.closeGaps()
	}
	open := slices.Clone(e.openings(b.domain, b.bid, b.at))
	if b.inGap || len(e.closing) > 0 {
		open = slices.DeleteFunc(open, func(o opening) bool { return o.bay.last(b.perNode, b.from, b.lasts) == 0 })
	}
	if b.segment > 0 {
		segments := segmentsOf(open, b.segment)
		slices.SortStableFunc(segments, func(a, b []opening) int { return cmp.Compare(b[len(b)-1].at, a[len(a)-1].at) })
		open = nil
		for _, s := range segments[:b.members/b.segment] {
			open = append(open, s...)
		}
	} else {
		slices.SortStableFunc(open, func(a, b opening) int { return cmp.Compare(b.at, a.at) })
	}
	out := make([]hold, b.members)
	for i, o := range open[:b.members] {
		out[i] = hold{o.bay, o.bay.last(b.perNode, b.from, b.lasts)}
	}
	return out
}

// last chooses k GPUs of a node that nobody needs from a time on for so long, those
// that become free last; none where there are not so many.
func (b *bay) last(k int, at int64, takes time.Duration) cluster.Mask {
	gpus := b.node.Usable().Indexes()
	gpus = slices.DeleteFunc(gpus, func(i int) bool { return !b.leaves(i, at, takes) })
	if len(gpus) < k {
		return 0
	}
	slices.SortStableFunc(gpus, func(x, y int) int { return cmp.Compare(b.since(y, at), b.since(x, at)) })
	return cluster.MaskOf(gpus[:k])
}
