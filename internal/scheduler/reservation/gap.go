package reservation

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// A reserved GPU may be free before or between its reservations. A gang that fits
// into such a gap reserves it.

// tryGaps replaces best, a slot after all reservations, if the gang can start sooner in a gap and end before the next
// reservation.
func (cal *Calendar) tryGaps(t placement.Timing, sizes []placement.Size, best *slot) {
	for z := range cal.options(t, sizes) {
		if deadline(best.from, best.until, z.duration) < cal.now.UnixNano() {
			continue
		}
		cal.openGaps(&z)
		var seen *cluster.Domain
		for _, b := range cal.gaps {
			d := cal.cluster.Root()
			if z.Require >= 0 {
				d = b.Node.Domain(z.Require)
			}
			if d != seen {
				cal.improve(best, &z, d, cal.whenOpen(d, &z, deadline(best.from, best.until, z.duration)), true)
			}
			seen = d
		}
		cal.closeGaps()
	}
}

// openGaps makes the search consider gaps. Until closeGaps, it treats each node as free from its first gap that is
// long and wide enough for a member. Few reserved nodes have such a gap.
func (cal *Calendar) openGaps(z *option) {
	times := cal.times[z.PerNode-1]
	for _, b := range cal.reservedTimelines {
		before := b.lastStart - int64(z.duration)
		if before < cal.now.UnixNano() || b.Node.Model != z.model || b.freeBy(before) < z.PerNode {
			continue
		}
		i := b.Node.Index()
		first := b.slots(z.PerNode, z.duration)[0].From
		if first < times[i] {
			times[i] = first
			cal.gaps = append(cal.gaps, b)
		}
	}
	slices.SortFunc(cal.gaps, func(a, b *Timeline) int { return cmp.Compare(a.Node.Index(), b.Node.Index()) })
}

func (cal *Calendar) closeGaps() {
	for _, b := range cal.gaps {
		cal.invalidate(b)
	}
	cal.gaps = cal.gaps[:0]
	cal.refresh()
}

// freeBy counts the GPUs whose holders are expected to have ended by a time.
func (b *Timeline) freeBy(at int64) int {
	n := 0
	for m := b.Node.Usable(); m != 0; m &= m - 1 {
		if b.until[m.First()] <= at {
			n++
		}
	}
	return n
}

// slots returns the possible start times for a member that needs k GPUs for a duration, given the node's runs,
// reservations and windows. Each span holds the first and the last start of a range.
func (b *Timeline) slots(k int, duration time.Duration) []Span {
	changes := make([]change, 0, 32) // the times at which the number of available GPUs changes
	for m := b.Node.Usable(); m != 0; {
		gpu := m.First()
		alike := m & b.alike(gpu)
		m &^= alike
		at := b.until[gpu]
		n := alike.Count()
		for _, s := range b.busy(gpu) {
			if s.From > at && s.From-int64(duration) >= at {
				changes = append(changes, change{at: at, delta: n}, change{at: s.From - int64(duration) + 1, delta: -n})
			}
			at = max(at, s.Until)
		}
		changes = append(changes, change{at: at, delta: n})
	}
	slices.SortFunc(changes, func(a, b change) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.delta, b.delta)) })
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
func (b *Timeline) alike(gpu int) cluster.Mask {
	alike := b.Node.Usable()
	for _, s := range b.bookings {
		if s.gpus.Has(1 << gpu) {
			alike &= s.gpus
		} else {
			alike &^= s.gpus
		}
	}
	for m := alike; m != 0; m &= m - 1 {
		if b.until[m.First()] != b.until[gpu] {
			alike &^= m & -m
		}
	}
	return alike
}

// busy returns a GPU's reservations and maintenance windows, sorted by start. The result is valid until the next call.
func (b *Timeline) busy(gpu int) []Span {
	out := append(b.scratch[:0], b.windows...)
	for _, s := range b.bookings {
		if s.gpus.Has(1 << gpu) {
			out = append(out, Span{s.by.From, s.by.Until})
		}
	}
	slices.SortFunc(out, func(x, y Span) int { return cmp.Compare(x.From, y.From) })
	b.scratch = out
	return out
}

// freeSince reports whether a GPU is free for a duration from a time on, and since when.
func (b *Timeline) freeSince(gpu int, at int64, duration time.Duration) (since int64, free bool) {
	since = b.until[gpu]
	for _, s := range b.busy(gpu) {
		if s.Until <= at {
			since = max(since, s.Until)
		} else if s.From < After(at, duration) {
			return 0, false
		}
	}
	return since, since <= at
}

// nextFree returns a lower bound, at or after at, on when the GPUs are free for a duration. It returns at itself if
// they are free then.
func (b *Timeline) nextFree(gpus cluster.Mask, at int64, duration time.Duration) int64 {
	for m := gpus; m != 0; m &= m - 1 {
		at = max(at, b.until[m.First()])
		for _, s := range b.busy(m.First()) {
			if s.From < After(at, duration) && at < s.Until {
				at = s.Until
			}
		}
	}
	return at
}
