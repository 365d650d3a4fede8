package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// A GPU that a gang has a claim to may be free until then, or between two claims. A
// gang that is through in time can start in that gap: it is told so, and nobody behind
// it takes the gap from it.

// intoGap finds whether a gang can start sooner than at a berth, which is behind all
// claims, if it is through before others start.
func (e *Engine) intoGap(w *waiter, sizes []size, best berth) berth {
	for z := range e.bids(w, sizes) {
		e.openGaps(z)
		var seen *cluster.Domain
		for _, b := range e.gaps {
			d := e.cluster.Root()
			if z.require >= 0 {
				d = b.node.Domain(z.require)
			}
			if d != seen {
				best = best.or(berth{bid: z, domain: d, at: e.whenOpen(e.openings(d, z, best.from), z, best.from), inGap: true}, e.now)
			}
			seen = d
		}
		e.closeGaps()
	}
	return best
}

// openGaps has those bays count as free from their first gap on that have one in
// which a member finds its GPUs for so long. They are few of those that are claimed.
func (e *Engine) openGaps(z bid) {
	if z.perNode > len(e.times) {
		return
	}
	times := e.times[z.perNode-1]
	for _, b := range e.claimed {
		i, before := b.node.Index(), b.lastClaim-int64(z.lasts)
		if b.node.Model != z.on || before < e.now.UnixNano() || b.freeBy(before) < z.perNode {
			continue
		}
		if first := b.slots(z.perNode, z.lasts)[0].from; first < times[i] {
			times[i] = first
			e.gaps = append(e.gaps, b)
		}
	}
	slices.SortFunc(e.gaps, func(a, b *bay) int { return cmp.Compare(a.node.Index(), b.node.Index()) })
}

func (e *Engine) closeGaps() {
	for _, b := range e.gaps {
		e.unsettle(b)
	}
	e.gaps = e.gaps[:0]
	e.refresh()
}

// freeBy counts the GPUs whose holders should have gone by a time.
func (b *bay) freeBy(at int64) int {
	n := 0
	for m := b.node.Usable(); m != 0; m &= m - 1 {
		n += btoi(b.until[m.First()] <= at)
	}
	return n
}

// slots are the times at which k GPUs of a bay could be had for so long, beside
// those who run there, claims, and windows: each span has the first and the last.
func (b *bay) slots(k int, takes time.Duration) []span {
	var changes []change // from when one GPU more, or less, could be had
	for m := b.node.Usable(); m != 0; m &= m - 1 {
		at := b.until[m.First()]
		for _, s := range b.busy(m.First()) {
			if s.from > at && s.from-int64(takes) >= at {
				changes = append(changes, change{at: at, by: 1}, change{at: s.from - int64(takes) + 1, by: -1})
			}
			at = max(at, s.until)
		}
		changes = append(changes, change{at: at, by: 1})
	}
	slices.SortFunc(changes, func(a, b change) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.by, b.by)) })
	var out []span
	gpus := 0
	for i, c := range changes {
		gpus += c.by
		if i+1 < len(changes) && changes[i+1].at == c.at {
			continue // what counts is how many there are in the end
		}
		switch open := len(out) > 0 && out[len(out)-1].until == never; {
		case !open && gpus >= k:
			out = append(out, span{c.at, never})
		case open && gpus < k:
			out[len(out)-1].until = c.at - 1
		}
	}
	return out
}

// busy is when others have a claim to a GPU, or its node is out of use, by the
// beginning. The result is valid until the next call.
func (b *bay) busy(gpu int) []span {
	out := append(b.scratch[:0], b.closed...)
	for _, s := range b.stakes {
		if s.gpus.Has(cluster.MaskOf([]int{gpu})) {
			out = append(out, span{s.by.from, s.by.until})
		}
	}
	slices.SortFunc(out, func(x, y span) int { return cmp.Compare(x.from, y.from) })
	b.scratch = out
	return out
}

// since is from when on a GPU is free that is so at a time.
func (b *bay) since(gpu int, at int64) int64 {
	from := b.until[gpu]
	for _, s := range b.busy(gpu) {
		if s.until <= at {
			from = max(from, s.until)
		}
	}
	return from
}

// next is a time from one on before which nobody can have GPUs for so long: that one
// where they are free then.
func (b *bay) next(gpus cluster.Mask, at int64, takes time.Duration) int64 {
	for m := gpus; m != 0; m &= m - 1 {
		at = max(at, b.until[m.First()])
		for _, s := range b.busy(m.First()) {
			if s.from < nanos(at, takes) && at < s.until {
				at = s.until
			}
		}
	}
	return at
}

// leaves reports whether nobody else needs a GPU from a time on for so long.
func (b *bay) leaves(gpu int, at int64, takes time.Duration) bool {
	return b.until[gpu] <= at && !slices.ContainsFunc(b.busy(gpu), func(s span) bool { return s.from < nanos(at, takes) && at < s.until })
}
