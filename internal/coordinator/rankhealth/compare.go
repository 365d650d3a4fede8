package rankhealth

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	// slowFactor is how much longer than its peers a slow rank works on a step, at least,
	// and slowLeast what that is in time; slowSteps is in how many steps in a row.
	slowFactor = 1.5
	slowLeast  = 20 * time.Millisecond
	slowSteps  = 10
	// settleAfter is how long gangd waits for more ranks where not as many speak as the
	// gang has GPUs: a template may have one process for several.
	settleAfter = 5 * time.Second
	// maxOpen bounds the steps that some ranks have told of and others have not.
	maxOpen = 512
)

// tally is a step that ranks have told of.
type tally struct {
	step int
	told []told
}

type told struct {
	rank int
	Step
}

func (w *Watch) count(number int, s Step) {
	if s.I <= w.settled {
		return
	}
	at, known := slices.BinarySearchFunc(w.open, s.I, func(t tally, step int) int { return cmp.Compare(t.step, step) })
	if !known {
		w.open = slices.Insert(w.open, at, tally{step: s.I})
	}
	w.open[at].told = append(w.open[at].told, told{number, s})
}

// size is how many ranks tell of each step; 0 where that is not known yet.
func (w *Watch) size(now time.Time) int {
	if len(w.ranks) == w.world || !w.began.IsZero() && now.Sub(w.began) >= settleAfter {
		return len(w.ranks)
	}
	return 0
}

// compare judges the steps of which all ranks have told, in their order. A step of which
// one never tells, as its report was lost, is passed over as soon as all are past it: what
// is saved then must not be wrong in a later step that nobody has judged.
func (w *Watch) compare(now time.Time) Finding {
	size := w.size(now)
	upTo := w.done - maxOpen
	if size > 0 && len(w.open) > 1 {
		upTo = max(upTo, w.slowest())
	}
	for len(w.open) > 0 {
		t := w.open[0]
		whole := size > 0 && len(t.told) >= size
		if !whole && t.step > upTo {
			break
		}
		w.open = w.open[1:]
		w.settled = t.step
		if !whole || w.corrupt {
			continue
		}
		slices.SortFunc(t.told, func(a, b told) int { return cmp.Compare(a.rank, b.rank) })
		if f := t.wrong(); f.Kind == Corrupt {
			w.corrupt = true
			return f
		}
		if f := w.slow(t); f.Kind == Slow {
			return f
		}
	}
	return Finding{}
}

// slowest is how many steps all ranks have completed.
func (w *Watch) slowest() int {
	done := w.done
	for _, r := range w.ranks {
		done = min(done, r.done)
	}
	return done
}

// wrong finds who has computed a step wrongly. One that stands alone against the others
// is to blame. Several that are wrong in the same way have it of one of them, or of the
// program: then nobody is.
func (t *tally) wrong() Finding {
	var bad []int
	crcs := make(map[uint32]int)
	for _, s := range t.told {
		if s.NotFinite {
			bad = append(bad, s.rank)
		}
		crcs[s.CRC]++
	}
	f := Finding{Kind: Corrupt, Step: t.step}
	switch {
	case len(bad) == 1 && len(t.told) > 1:
		f.Ranks = bad
		f.Why = fmt.Sprintf("rank %d was the first to produce NaN or Inf values, at step %d", bad[0], t.step)
	case len(bad) > 0:
		f.Why = fmt.Sprintf("%d of %d ranks produced NaN or Inf values at step %d; the cause may be a GPU or the program", len(bad), len(t.told), t.step)
	case len(crcs) == 1:
		return Finding{}
	default:
		t.unequal(&f, crcs)
	}
	return f
}

// unequal finds who has another CRC than most.
func (t *tally) unequal(f *Finding, crcs map[uint32]int) {
	for _, s := range t.told {
		if crcs[s.CRC] == 1 {
			f.Ranks = append(f.Ranks, s.rank)
		}
	}
	switch most := len(t.told) - len(f.Ranks); {
	case len(t.told) == 2:
		f.Why = fmt.Sprintf("checksum mismatch between ranks %d and %d at step %d, with no third rank to break the tie", f.Ranks[0], f.Ranks[1], f.Step)
	case len(f.Ranks) > 0 && len(crcs) == len(f.Ranks)+1 && 2*most > len(t.told):
		f.Why = fmt.Sprintf("checksum of %s at step %d differs from the other %d ranks", names(f.Ranks), f.Step, most)
	default:
		f.Ranks = nil
		f.Why = fmt.Sprintf("%d ranks produced %d different checksums at step %d; cannot identify the faulty rank", len(t.told), len(crcs), f.Step)
	}
}

// slow finds the rank that was slower than its peers in each of the last steps. Each
// time it is found again it is told again: what comes of it may be worth it only then.
func (w *Watch) slow(t tally) Finding {
	if len(t.told) < 2 {
		return Finding{}
	}
	times := make([]float64, len(t.told))
	for i, s := range t.told {
		times[i] = s.Millis
	}
	slices.Sort(times)
	usual := times[(len(times)-1)/2]
	var found Finding
	for _, s := range t.told {
		r := w.ranks[s.rank]
		more := time.Duration((s.Millis - usual) * float64(time.Millisecond))
		if s.Millis < slowFactor*usual || more < slowLeast {
			r.slow = 0
			r.lost = 0
			continue
		}
		r.slow++
		r.lost += more
		if lost := r.lost / time.Duration(r.slow); r.slow%slowSteps == 0 && lost > found.Lost {
			found = Finding{Kind: Slow, Step: t.step, Ranks: []int{s.rank}, Lost: lost}
			found.Why = fmt.Sprintf("rank %d took %s longer than its peers on each of the last %d steps (last step: %.3gs, peers: %.3gs)",
				s.rank, lost.Round(time.Millisecond), r.slow, s.Millis/1000, usual/1000)
		}
	}
	return found
}
