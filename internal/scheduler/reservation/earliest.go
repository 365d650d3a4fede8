package reservation

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// option is a size at which a gang would run on GPUs of one model, and how long it would
// take there.
type option struct {
	placement.Request
	on    string
	lasts time.Duration
}

// slot is a domain with the time from which it has room for a gang.
type slot struct {
	option
	domain          *cluster.Domain
	at, from, until int64
	inGap           bool // others have a reservation on its GPUs later
}

// availability is a node with the time from which it could take a member.
type availability struct {
	timeline *Timeline
	at       int64
}

// Renew is a reservation on the GPUs that were held for a gang, since it was late, in
// the last decision; nil if there are none, or it has to choose again.
func (cal *Calendar) Renew(c *Reservation, sizes []placement.Size) *Reservation {
	if c == nil || c.From != math.MinInt64 || c.Free() < c.Idle {
		return nil
	}
	if !slices.ContainsFunc(sizes, func(z placement.Size) bool {
		return z.GPUs() == c.gpus() && Satisfies(z.Request, c.Holds, z.GPU)
	}) {
		return nil // that would break its tenant's cap by now, or a node is another
	}
	at := cal.now.UnixNano()
	for _, h := range c.Holds {
		n := h.Timeline.Node
		if cal.Timeline(n) != h.Timeline || !n.GoneAt.IsZero() || !n.Usable().Has(h.GPUs) {
			return nil
		}
		at = max(at, cal.resourcesAt(h.Timeline, c.Need))
	}
	takes := time.Duration(c.Until - c.Start)
	for before := int64(0); before < at; { // until it is free on all nodes at once
		before = at
		for _, h := range c.Holds {
			at = h.Timeline.next(h.GPUs, at, takes)
		}
	}
	if at == Never {
		return nil
	}
	until := After(at, takes)
	if HitsWindow(c.Holds, until) {
		return nil // there is time after the window, and perhaps elsewhere before it
	}
	return &Reservation{Start: at, Until: until, Holds: c.Holds}
}

// Earliest finds when and where a gang should be able to start, as running
// gangs end by their estimates and those before it in the order run first. Of
// its sizes it is the one that can start first, and of those the one that ends
// first.
func (cal *Calendar) Earliest(t placement.Timing, sizes []placement.Size, last *Reservation) *Reservation {
	cal.refresh()
	best := slot{from: Never, until: Never}
	for z := range cal.options(t, sizes) {
		cal.placer.Descend(cal.cluster.Root(), -1, z.Require, func(d *cluster.Domain) bool {
			return d.NodesWith(cluster.Usable, z.on, z.PerNode) >= z.Members
		}, func(d *cluster.Domain) {
			best = best.or(slot{option: z, domain: d, at: cal.whenFree(d, z, best.from)}, cal.now)
		})
	}
	if best = cal.intoGap(t, sizes, best); best.domain == nil {
		return nil
	}
	at := cal.again(last, best)
	if at == nil {
		at = cal.chooseAt(best)
	}
	return &Reservation{From: best.from, Start: best.from, Until: best.until, Holds: at}
}

// again is what a gang had a reservation on last, if it can have that as soon as anything
// else; nil if it cannot. Were it to choose anew among GPUs that are as good, it could
// take those that one behind it was to have, and had no need to lose.
func (cal *Calendar) again(last *Reservation, b slot) []Hold {
	if last == nil || !Satisfies(b.Request, last.Holds, b.on) {
		return nil
	}
	for _, h := range last.Holds {
		n := h.Timeline.Node
		if cal.Timeline(n) != h.Timeline || !n.GoneAt.IsZero() || !b.Accepts(n, cluster.Usable) || cal.resourcesAt(h.Timeline, b.Need) > b.from {
			return nil
		}
		for m := h.GPUs; m != 0; m &= m - 1 {
			if !n.Usable().Has(m&-m) || !h.Timeline.leaves(m.First(), b.from, b.lasts) {
				return nil
			}
		}
	}
	return last.Holds
}

// Satisfies reports whether GPUs are of a model, or of one where none is named, and of
// the shape and kind that a request asks for: a node may have come back as another than
// it was when they were chosen.
func Satisfies(r placement.Request, at []Hold, model string) bool {
	if len(at) == 0 || len(at) != r.Members {
		return false
	}
	model = cmp.Or(model, at[0].Timeline.Node.Model)
	for i, h := range at {
		n, first := h.Timeline.Node, at[0].Timeline.Node
		if r.Segment > 0 {
			first = at[i/r.Segment*r.Segment].Timeline.Node
		}
		if n.Model != model || n.MemoryMiB < r.MemoryMiB || r.NoSpot && n.Spot || !r.Within.Has(n) {
			return false
		}
		if h.GPUs.Count() != r.PerNode || r.Require >= 0 && n.Domain(r.Require) != at[0].Timeline.Node.Domain(r.Require) || r.Segment > 0 && !placement.SameLeaf(n, first) {
			return false
		}
	}
	return true
}

// options are those of a gang that the cluster, as it is, could ever meet.
func (cal *Calendar) options(t placement.Timing, sizes []placement.Size) iter.Seq[option] {
	return func(yield func(option) bool) {
		for _, z := range sizes {
			r := cal.placer.Relax(z.Request)
			if r.PerNode == 0 || r.Missing != "" {
				continue
			}
			for _, model := range cal.placer.ModelsFor(r) {
				if !yield(option{r, model, t.Startup(false) + t.RunTime(z, model)}) {
					return
				}
			}
		}
	}
}

// or is the better one of two slots, of which the other's beginning and end are yet
// to be found: the one that is free first, then the one where the gang ends first.
func (b slot) or(o slot, now time.Time) slot {
	if o.at == Never {
		return b
	}
	o.from = max(o.at, now.UnixNano())
	o.until = After(o.from, o.lasts)
	if o.from < b.from || o.from == b.from && o.until < b.until {
		return o
	}
	return b
}

// available lists the nodes of a domain that could take a member by some time.
func (cal *Calendar) available(d *cluster.Domain, z option, by int64) []availability {
	cal.scratch = cal.scratch[:0]
	if z.PerNode > len(cal.times) {
		return nil
	}
	times := cal.times[z.PerNode-1]
	eachLeaf(d, func(leaf *cluster.Domain) {
		if leaf.NodesWith(cluster.Usable, z.on, z.PerNode) == 0 {
			return
		}
		for i, index := range leaf.Indexes() {
			if at := times[index]; at <= by && at != Never {
				n := leaf.Nodes()[i]
				if n.Model != z.on || n.MemoryMiB < z.MemoryMiB || !z.Accepts(n, cluster.Usable) {
					continue
				}
				if at = max(at, cal.resourcesAt(cal.timelines[index], z.Need)); at <= by && at != Never {
					cal.scratch = append(cal.scratch, availability{cal.timelines[index], at})
				}
			}
		}
	})
	return cal.scratch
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
func (cal *Calendar) whenFree(d *cluster.Domain, z option, by int64) int64 {
	if len(cal.closing) > 0 {
		return cal.whenOpen(cal.available(d, z, by), z, by)
	}
	if z.Segment == 0 && cal.placer.Exact(&z.Request, z.on) && len(cal.cluster.Models()) == 1 {
		return cal.soon(d, z.Request, by)
	}
	open := cal.available(d, z, by)
	if len(open) < z.Members {
		return Never
	}
	times := cal.firsts[:0]
	if z.Segment == 0 {
		for _, o := range open {
			times = append(times, o.at)
		}
		cal.firsts = times
		slices.Sort(times)
		return times[z.Members-1]
	}
	for _, s := range segmentsOf(open, z.Segment) {
		times = append(times, s[len(s)-1].at)
	}
	cal.firsts = times
	if len(times) < z.Members/z.Segment {
		return Never
	}
	slices.Sort(times)
	return times[z.Members/z.Segment-1]
}

// soon is whenFree where any node will do that has the GPUs: it keeps the
// earliest times that it has seen as a heap, the latest of them at its top.
func (cal *Calendar) soon(d *cluster.Domain, r placement.Request, by int64) int64 {
	if r.PerNode > len(cal.times) {
		return Never
	}
	times, heap := cal.times[r.PerNode-1], cal.firsts[:0]
	eachLeaf(d, func(leaf *cluster.Domain) {
		for _, index := range leaf.Indexes() {
			at := times[index]
			if at > by || at == Never {
				continue
			}
			if len(heap) < r.Members {
				heap = append(heap, at)
				siftUp(heap)
			} else if at < heap[0] {
				heap[0] = at
				siftDown(heap)
			} else {
				continue
			}
			if len(heap) == r.Members {
				by = heap[0]
			}
		}
	})
	cal.firsts = heap
	if len(heap) < r.Members {
		return Never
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
func segmentsOf(open []availability, segment int) [][]availability {
	var out [][]availability
	for len(open) > 0 {
		n := 1
		for n < len(open) && placement.SameLeaf(open[n].timeline.Node, open[0].timeline.Node) {
			n++
		}
		leaf := open[:n]
		slices.SortStableFunc(leaf, func(a, b availability) int { return cmp.Compare(a.at, b.at) })
		for at := 0; at+segment <= n; at += segment {
			out = append(out, leaf[at:at+segment])
		}
		open = open[n:]
	}
	return out
}

// chooseAt chooses the GPUs that a gang has a reservation on from a time on: those
// that come free last, so that others may use the rest meanwhile.
func (cal *Calendar) chooseAt(b slot) []Hold {
	if b.inGap {
		cal.openGaps(b.option)
		defer cal.closeGaps()
	}
	open := slices.Clone(cal.available(b.domain, b.option, b.at))
	if b.inGap || len(cal.closing) > 0 {
		open = slices.DeleteFunc(open, func(o availability) bool { return o.timeline.last(b.PerNode, b.from, b.lasts) == 0 })
	}
	if b.Segment > 0 {
		segments := segmentsOf(open, b.Segment)
		slices.SortStableFunc(segments, func(a, b []availability) int { return cmp.Compare(b[len(b)-1].at, a[len(a)-1].at) })
		open = nil
		for _, s := range segments[:b.Members/b.Segment] {
			open = append(open, s...)
		}
	} else {
		slices.SortStableFunc(open, func(a, b availability) int { return cmp.Compare(b.at, a.at) })
	}
	out := make([]Hold, b.Members)
	for i, o := range open[:b.Members] {
		out[i] = Hold{o.timeline, o.timeline.last(b.PerNode, b.from, b.lasts)}
	}
	return out
}

// last chooses k GPUs of a node that nobody needs from a time on for so long, those
// that become free last; none where there are not so many.
func (b *Timeline) last(k int, at int64, takes time.Duration) cluster.Mask {
	gpus := b.Node.Usable().Indexes()
	gpus = slices.DeleteFunc(gpus, func(i int) bool { return !b.leaves(i, at, takes) })
	if len(gpus) < k {
		return 0
	}
	slices.SortStableFunc(gpus, func(x, y int) int { return cmp.Compare(b.since(y, at), b.since(x, at)) })
	return cluster.MaskOf(gpus[:k])
}
