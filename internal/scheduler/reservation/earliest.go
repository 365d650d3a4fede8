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

// option is one size of a gang on one GPU model, with its expected duration there.
type option struct {
	placement.Request
	model string
	stay
}

// slot is a domain and the time from which a gang fits in it.
type slot struct {
	option
	domain          *cluster.Domain
	at, from, until int64
	inGap           bool // set if other gangs have later reservations on the slot's GPUs
}

// Renew recomputes the start of a gang's closed reservation from the last decision, on the same GPUs. It returns nil
// if the reservation is nil or not closed, or if the gang must choose its GPUs again.
func (cal *Calendar) Renew(a Access, t placement.Timing, r *Reservation, sizes []placement.Size) *Reservation {
	if r == nil || r.From != math.MinInt64 || r.FreeGPUs() < r.Idle {
		return nil
	}
	if !slices.ContainsFunc(sizes, func(size placement.Size) bool {
		return size.Footprint() == r.gpus() && Satisfies(size.Request, r.Holds, size.GPU)
	}) {
		return nil // The size now exceeds a quota, or a node has changed.
	}
	at := cal.now.UnixNano()
	for _, h := range r.Holds {
		n := h.Timeline.Node
		if cal.Timeline(n) != h.Timeline || !n.GoneAt.IsZero() || !n.Usable().Has(h.GPUs) {
			return nil
		}
		at = max(at, cal.resourcesAt(h.Timeline, r.Need))
	}
	member := stayOf(a, t, time.Duration(r.Until-r.Start))
	for before := int64(0); before < at; { // Repeat until the GPUs are free on all nodes at the same time.
		before = at
		for _, h := range r.Holds {
			at = h.Timeline.nextFree(h.GPUs, at, member)
		}
	}
	if at == Never {
		return nil
	}
	until := After(at, member.duration)
	if HitsWindow(r.Holds, member.access, Span{at, until}) {
		return nil // The gang must wait until after the window, or may fit elsewhere before it.
	}
	return &Reservation{From: math.MinInt64, Start: at, Until: until, Holds: r.Holds}
}

// Keep returns a copy of an earlier reservation if it is still feasible and lies in the future. Otherwise it returns nil.
func (cal *Calendar) Keep(a Access, t placement.Timing, r *Reservation, sizes []placement.Size) *Reservation {
	at := slices.IndexFunc(sizes, func(size placement.Size) bool { return size.Footprint() == r.gpus() })
	if at < 0 || r.From <= cal.now.UnixNano() {
		return nil
	}
	member := stayOf(a, t, time.Duration(r.Until-r.Start))
	same := slot{option: option{cal.placer.RelaxAvoid(sizes[at].Request), r.Holds[0].Timeline.Node.Model, member}, from: r.Start}
	if cal.reuseHolds(r, &same) == nil {
		return nil
	}
	return &Reservation{From: r.From, Start: r.Start, Until: r.Until, Holds: r.Holds}
}

// Earliest returns the earliest reservation for a gang, or nil. It assumes that running gangs end at their estimates,
// and that existing reservations go first. It chooses the size that starts first, and among those the size that ends
// first. last is the gang's previous reservation, or nil.
func (cal *Calendar) Earliest(a Access, t placement.Timing, sizes []placement.Size, last *Reservation) *Reservation {
	cal.refresh()
	best := slot{from: Never, until: Never}
	for opt := range cal.options(a, t, sizes) {
		cal.placer.Descend(cal.cluster.Root(), -1, opt.Require, func(d *cluster.Domain) bool {
			return d.NodesWith(cluster.Usable, opt.model, opt.PerNode) >= opt.Members
		}, func(d *cluster.Domain) {
			if limit := latestUsefulStart(best.from, best.until, opt.duration); limit >= cal.now.UnixNano() {
				cal.improve(&best, &opt, d, cal.whenFree(d, &opt, limit), false)
			}
		})
	}
	cal.tryGaps(a, t, sizes, &best)
	if best.domain == nil {
		return nil
	}
	at := cal.reuseHolds(last, &best)
	if at == nil {
		at = cal.chooseAt(&best)
	}
	return &Reservation{From: best.from, Start: best.from, Until: best.until, Holds: at}
}

// reuseHolds returns the GPUs of the gang's last reservation if they are available at the slot's time, or nil.
// Choosing again among equally good GPUs could needlessly take those that a later gang had reserved.
func (cal *Calendar) reuseHolds(last *Reservation, target *slot) []Hold {
	if last == nil || !Satisfies(target.Request, last.Holds, target.model) {
		return nil
	}
	for _, h := range last.Holds {
		n := h.Timeline.Node
		if cal.Timeline(n) != h.Timeline || !n.GoneAt.IsZero() || !target.Accepts(n, cluster.Usable) || cal.resourcesAt(h.Timeline, target.Need) > target.from {
			return nil
		}
		for m := h.GPUs; m != 0; m &= m - 1 {
			if _, free := h.Timeline.freeSince(m.First(), target.from, target.stay); !free || !n.Usable().Has(m&-m) {
				return nil
			}
		}
	}
	return last.Holds
}

// Satisfies reports whether holds meet a request and are all of the given GPU model, or of any one model if it is
// empty. A node's GPUs or topology may have changed since the holds were chosen.
func Satisfies(r placement.Request, holds []Hold, model string) bool {
	if len(holds) == 0 || len(holds) != r.Members {
		return false
	}
	model = cmp.Or(model, holds[0].Timeline.Node.Model)
	for i, h := range holds {
		n := h.Timeline.Node
		first := holds[0].Timeline.Node
		if r.Segment > 0 {
			first = holds[i/r.Segment*r.Segment].Timeline.Node
		}
		if n.Model != model || n.MemoryMiB < r.MemoryMiB || r.NoSpot && n.Spot || !r.Allows(n) {
			return false
		}
		if h.GPUs.Count() != r.PerNode || r.Require >= 0 && n.Domain(r.Require) != holds[0].Timeline.Node.Domain(r.Require) || r.Segment > 0 && !placement.SameLeaf(n, first) {
			return false
		}
	}
	return true
}

// options yields the combinations of size and GPU model that the current cluster might run.
func (cal *Calendar) options(a Access, t placement.Timing, sizes []placement.Size) iter.Seq[option] {
	return func(yield func(option) bool) {
		for _, size := range sizes {
			r := cal.placer.RelaxAvoid(size.Request)
			if r.PerNode == 0 || r.PerNode > len(cal.times) || r.Missing != "" {
				continue
			}
			for _, model := range cal.placer.ModelsFor(r) {
				if !yield(option{r, model, stayOf(a, t, t.Startup(false)+t.RunTime(size, model))}) {
					return
				}
			}
		}
	}
}

// latestUsefulStart returns the latest start at which a run of the given length beats the best slot so far. To do so,
// it must start earlier, or start at the same time and end earlier. The result is always before Never.
func latestUsefulStart(bestFrom, bestUntil int64, duration time.Duration) int64 {
	if After(bestFrom, duration) < bestUntil {
		return bestFrom
	}
	return bestFrom - 1
}

// improve replaces best with a slot at the given time, which must not be after latestUsefulStart. It does nothing if
// at is Never.
func (cal *Calendar) improve(best *slot, opt *option, d *cluster.Domain, at int64, inGap bool) {
	if at != Never {
		from := max(at, cal.now.UnixNano())
		*best = slot{*opt, d, at, from, After(from, opt.duration), inGap}
	}
}

// accepts reports whether a member could ever run on a node.
func (opt *option) accepts(n *cluster.Node) bool {
	return n.Model == opt.model && n.MemoryMiB >= opt.MemoryMiB && n.GoneAt.IsZero() && opt.Accepts(n, cluster.Usable)
}

// availability returns when a node can take a member on any GPUs.
func (cal *Calendar) availability(index int, opt *option) availability {
	tl := cal.timelines[index]
	if !opt.accepts(tl.Node) {
		return availability{at: Never}
	}
	return availability{Hold{Timeline: tl}, max(cal.times[opt.PerNode-1][index], cal.resourcesAt(tl, opt.Need))}
}

// anyGPUs is the source for gangs that need no warm lanes.
func (cal *Calendar) anyGPUs(opt *option) source {
	return source{cal.times[opt.PerNode-1], func(index int) availability { return cal.availability(index, opt) }}
}

// whenFree returns the first time at which all members fit in a domain for their whole run. It returns Never if that
// is later than limit.
func (cal *Calendar) whenFree(d *cluster.Domain, opt *option, limit int64) int64 {
	if len(cal.withWindows) > 0 {
		return cal.whenBetweenWindows(d, opt, limit)
	}
	return cal.whenComplete(cal.anyGPUs(opt), d, opt, limit)
}

// chooseAt chooses the GPUs to reserve in a slot: those that become free last, so that
// other gangs can backfill the rest.
func (cal *Calendar) chooseAt(target *slot) []Hold {
	if target.inGap {
		cal.openGaps(&target.option)
		defer cal.closeGaps()
	}
	open := cal.scratch[:0]
	ties := 0
	cal.anyGPUs(&target.option).scan(target.domain, target.at, func(index int) int64 {
		a := cal.availability(index, &target.option)
		if a.at > target.at || (target.inGap || len(cal.withWindows) > 0) && a.Timeline.lastFreed(target.PerNode, target.from, target.stay) == 0 {
			return target.at
		}
		open = append(open, a)
		if a.at == target.at && target.Segment == 0 {
			ties++
			if ties == target.Members {
				return stopScan // No other node can be better than these.
			}
		}
		return target.at
	})
	cal.scratch = open
	if target.Segment > 0 {
		segments := slices.Collect(segmentsOf(open, target.Segment))
		slices.SortStableFunc(segments, func(x, y []availability) int { return cmp.Compare(latest(y).at, latest(x).at) })
		open = slices.Concat(segments[:target.Members/target.Segment]...)
	} else {
		slices.SortStableFunc(open, func(x, y availability) int { return cmp.Compare(y.at, x.at) })
	}
	out := make([]Hold, target.Members)
	for i, a := range open[:target.Members] {
		out[i] = Hold{a.Timeline, a.Timeline.lastFreed(target.PerNode, target.from, target.stay)}
	}
	return out
}

// lastFreed chooses k GPUs of a node that are free for a stay starting at a time, preferring those that become
// free last. It returns 0 if there are too few.
func (tl *Timeline) lastFreed(k int, at int64, member stay) cluster.Mask {
	var free cluster.Mask
	var since [cluster.MaxGPUsPerNode]int64
	for m := tl.Node.Usable(); m != 0; m &= m - 1 {
		if from, ok := tl.freeSince(m.First(), at, member); ok {
			free = free | m&-m
			since[m.First()] = from
		}
	}
	if free.Count() < k {
		return 0
	}
	for free.Count() > k { // Drop the GPU that becomes free first. In a tie, drop the highest index.
		drop := free.First()
		for m := free; m != 0; m &= m - 1 {
			if since[m.First()] <= since[drop] {
				drop = m.First()
			}
		}
		free &^= 1 << drop
	}
	return free
}
