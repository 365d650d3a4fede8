package reservation

import (
	"cmp"
	"math"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// A reserved GPU may be free before or between its reservations. A gang that fits
// into such a gap reserves it.

// tryGaps replaces best, a slot after all reservations, if the gang can start sooner in a gap and end before the next
// reservation.
func (cal *Calendar) tryGaps(a Access, t placement.Timing, sizes []placement.Size, best *slot) {
	for opt := range cal.options(a, t, sizes) {
		if latestUsefulStart(best.from, best.until, opt.duration) < cal.now.UnixNano() {
			continue
		}
		cal.openGaps(&opt)
		var seen *cluster.Domain
		for _, tl := range cal.gaps {
			d := cal.cluster.Root()
			if opt.Require >= 0 {
				d = tl.Node.Domain(opt.Require)
			}
			if d != seen {
				cal.improve(best, &opt, d, cal.whenOpen(d, &opt, latestUsefulStart(best.from, best.until, opt.duration)), true)
			}
			seen = d
		}
		cal.closeGaps()
	}
}

// openGaps makes the search consider gaps. Until closeGaps, it treats each node as free from its first gap that is
// long and wide enough for a member. Few reserved nodes have such a gap.
func (cal *Calendar) openGaps(opt *option) {
	times := cal.times[opt.PerNode-1]
	for _, tl := range cal.reservedTimelines {
		before := tl.lastStart - int64(opt.duration)
		if before < cal.now.UnixNano() || tl.Node.Model != opt.model || tl.freeBy(before) < opt.PerNode {
			continue
		}
		i := tl.Node.Index()
		first := tl.slots(opt.PerNode, opt.stay)[0].From
		if first < times[i] {
			times[i] = first
			cal.gaps = append(cal.gaps, tl)
		}
	}
	slices.SortFunc(cal.gaps, func(a, tl *Timeline) int { return cmp.Compare(a.Node.Index(), tl.Node.Index()) })
}

func (cal *Calendar) closeGaps() {
	for _, tl := range cal.gaps {
		cal.invalidate(tl)
	}
	cal.gaps = cal.gaps[:0]
	cal.refresh()
}

// freeBy counts the GPUs whose holders are expected to have ended by a time.
func (tl *Timeline) freeBy(at int64) int {
	n := 0
	for m := tl.Node.Usable(); m != 0; m &= m - 1 {
		if tl.busyUntil[m.First()] <= at {
			n++
		}
	}
	return n
}

// slots returns the possible start times for a member that needs k GPUs for a stay, given the node's runs,
// reservations and windows. Each span holds the first and the last start of a range.
func (tl *Timeline) slots(k int, member stay) []Span {
	duration := member.duration
	changes := make([]change, 0, 32) // the times at which the number of available GPUs changes
	for m := tl.Node.Usable(); m != 0; {
		gpu := m.First()
		alike := m & tl.alike(gpu)
		m &^= alike
		at := tl.busyUntil[gpu]
		n := alike.Count()
		for _, s := range tl.busy(gpu, member) {
			if s.From > at && s.From-int64(duration) >= at {
				changes = append(changes, change{at: at, delta: n}, change{at: s.From - int64(duration) + 1, delta: -n})
			}
			at = max(at, s.Until)
		}
		changes = append(changes, change{at: at, delta: n})
	}
	slices.SortFunc(changes, func(a, tl change) int { return cmp.Or(cmp.Compare(a.at, tl.at), cmp.Compare(a.delta, tl.delta)) })
	var out []Span
	gpus := 0
	for i, c := range changes {
		gpus += c.delta
		if i+1 < len(changes) && changes[i+1].at == c.at {
			continue // Only the net count at each time matters.
		}
		switch open := len(out) > 0 && out[len(out)-1].Until == Never; {
		case !open && gpus >= k:
			out = append(out, Span{c.at, Never})
		case open && gpus < k:
			out[len(out)-1].Until = c.at - 1
		}
	}
	return out
}

// alike returns the GPUs that have the same expected end and the same reservations as gpu, including gpu itself.
func (tl *Timeline) alike(gpu int) cluster.Mask {
	alike := tl.Node.Usable()
	for _, s := range tl.bookings {
		if s.gpus.Has(1 << gpu) {
			alike &= s.gpus
		} else {
			alike &^= s.gpus
		}
	}
	for m := alike; m != 0; m &= m - 1 {
		if tl.busyUntil[m.First()] != tl.busyUntil[gpu] {
			alike &^= m & -m
		}
	}
	return alike
}

// busy returns a GPU's reservations, and the windows that a stay must avoid, sorted by start. The result is valid until
// the next call.
func (tl *Timeline) busy(gpu int, member stay) []Span {
	out := tl.scratch[:0]
	for i := range tl.windows {
		if s, closed := tl.windows[i].closedTo(member); closed {
			out = append(out, s)
		}
	}
	for _, s := range tl.bookings {
		if !s.gpus.Has(1 << gpu) {
			continue
		}
		from := s.reservation.From
		if from != math.MinInt64 {
			from -= int64(member.overrun)
		}
		out = append(out, Span{from, s.reservation.Until})
	}
	slices.SortFunc(out, func(x, y Span) int { return cmp.Compare(x.From, y.From) })
	tl.scratch = out
	return out
}

// freeSince reports whether a GPU is free for a stay from a time on, and since when.
func (tl *Timeline) freeSince(gpu int, at int64, member stay) (since int64, free bool) {
	since = tl.busyUntil[gpu]
	for _, s := range tl.busy(gpu, member) {
		if s.Until <= at {
			since = max(since, s.Until)
		} else if s.From < After(at, member.duration) {
			return 0, false
		}
	}
	return since, since <= at
}

// nextFree returns a lower bound, at or after at, on when the GPUs are free for a stay. It returns at itself if
// they are free then.
func (tl *Timeline) nextFree(gpus cluster.Mask, at int64, member stay) int64 {
	for m := gpus; m != 0; m &= m - 1 {
		at = max(at, tl.busyUntil[m.First()])
		for _, s := range tl.busy(m.First(), member) {
			if s.From < After(at, member.duration) && at < s.Until {
				at = s.Until
			}
		}
	}
	return at
}
