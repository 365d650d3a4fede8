package rankhealth

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	// A rank is a straggler if, in each of slowSteps consecutive steps, it takes at least slowFactor times as long as
	// its peers, and at least slowMinDelay longer.
	slowFactor   = 1.5
	slowMinDelay = 20 * time.Millisecond
	slowSteps    = 10
	// awaitRanksFor is how long to wait for more ranks if fewer have reported than the gang has GPUs. Fewer ranks are
	// valid, because a template may run one process for several GPUs.
	awaitRanksFor = 5 * time.Second
	// maxOpenSteps limits the steps that some ranks have reported and others have not.
	maxOpenSteps = 512
)

// tally collects the ranks' reports of one step.
type tally struct {
	step    int
	reports []rankReport
}

type rankReport struct {
	rank int
	Step
}

func (w *Watch) addReport(rankNumber int, s Step) {
	if s.I <= w.lastEvaluated {
		return
	}
	at, known := slices.BinarySearchFunc(w.openSteps, s.I, func(t tally, step int) int { return cmp.Compare(t.step, step) })
	if !known {
		w.openSteps = slices.Insert(w.openSteps, at, tally{step: s.I})
	}
	w.openSteps[at].reports = append(w.openSteps[at].reports, rankReport{rankNumber, s})
}

// expectedRanks returns how many ranks report each step, or 0 if that is not known yet.
func (w *Watch) expectedRanks(now time.Time) int {
	if len(w.ranks) == w.maxRanks || !w.firstReportAt.IsZero() && now.Sub(w.firstReportAt) >= awaitRanksFor {
		return len(w.ranks)
	}
	return 0
}

// compare evaluates the steps that all ranks have reported, in step order. It skips a step with a lost report as soon
// as all ranks are past it. Waiting for that report would delay the evaluation of later steps, and a checkpoint could
// then be saved from a wrong step that was never evaluated.
func (w *Watch) compare(now time.Time) Finding {
	size := w.expectedRanks(now)
	upTo := w.fastestStep - maxOpenSteps
	if size > 0 && len(w.openSteps) > 1 {
		upTo = max(upTo, w.completedByAll())
	}
	for len(w.openSteps) > 0 {
		t := w.openSteps[0]
		complete := size > 0 && len(t.reports) >= size
		if !complete && t.step > upTo {
			break
		}
		w.openSteps = w.openSteps[1:]
		w.lastEvaluated = t.step
		if !complete || w.corrupt {
			continue
		}
		slices.SortFunc(t.reports, func(a, b rankReport) int { return cmp.Compare(a.rank, b.rank) })
		if f := t.findCorruption(); f.Kind == Corrupt {
			w.corrupt = true
			return f
		}
		if f := w.findStraggler(t); f.Kind == Slow {
			return f
		}
	}
	return Finding{}
}

// completedByAll returns the number of steps that all ranks have completed.
func (w *Watch) completedByAll() int {
	done := w.fastestStep
	for _, r := range w.ranks {
		done = min(done, r.done)
	}
	return done
}

// findCorruption finds the ranks that computed a step incorrectly. A single rank that differs from the others is
// blamed. If several ranks are wrong in the same way, the error came from one of them or from the program, and no
// rank is blamed.
func (t *tally) findCorruption() Finding {
	var notFinite []int
	crcs := make(map[uint32]int)
	for _, s := range t.reports {
		if s.NotFinite {
			notFinite = append(notFinite, s.rank)
		}
		crcs[s.CRC]++
	}
	f := Finding{Kind: Corrupt, Step: t.step}
	switch {
	case len(notFinite) == 1 && len(t.reports) > 1:
		f.Ranks = notFinite
		f.Why = fmt.Sprintf("rank %d was the first to produce NaN or Inf values, at step %d", notFinite[0], t.step)
	case len(notFinite) > 0:
		f.Why = fmt.Sprintf("%d of %d ranks produced NaN or Inf values at step %d; the cause may be a GPU or the program", len(notFinite), len(t.reports), t.step)
	case len(crcs) == 1:
		return Finding{}
	default:
		t.findMismatch(&f, crcs)
	}
	return f
}

// findMismatch finds the ranks whose CRC differs from the majority's.
func (t *tally) findMismatch(f *Finding, crcs map[uint32]int) {
	for _, s := range t.reports {
		if crcs[s.CRC] == 1 {
			f.Ranks = append(f.Ranks, s.rank)
		}
	}
	switch majority := len(t.reports) - len(f.Ranks); {
	case len(t.reports) == 2:
		f.Why = fmt.Sprintf("checksum mismatch between ranks %d and %d at step %d, with no third rank to break the tie", f.Ranks[0], f.Ranks[1], f.Step)
	case len(f.Ranks) > 0 && len(crcs) == len(f.Ranks)+1 && 2*majority > len(t.reports):
		f.Why = fmt.Sprintf("checksum of %s at step %d differs from the other %d ranks", formatRanks(f.Ranks), f.Step, majority)
	default:
		f.Ranks = nil
		f.Why = fmt.Sprintf("%d ranks produced %d different checksums at step %d; cannot identify the faulty rank", len(t.reports), len(crcs), f.Step)
	}
}

// findStraggler finds the rank that was slower than its peers in each of the recent steps. It reports the rank again
// after every slowSteps steps, because a migration may become worthwhile only later.
func (w *Watch) findStraggler(t tally) Finding {
	if len(t.reports) < 2 {
		return Finding{}
	}
	times := make([]float64, len(t.reports))
	for i, s := range t.reports {
		times[i] = s.Millis
	}
	slices.Sort(times)
	median := times[(len(times)-1)/2]
	var found Finding
	for _, s := range t.reports {
		r := w.ranks[s.rank]
		delay := time.Duration((s.Millis - median) * float64(time.Millisecond))
		if s.Millis < slowFactor*median || delay < slowMinDelay {
			r.slowStreak = 0
			r.totalDelay = 0
			continue
		}
		r.slowStreak++
		r.totalDelay += delay
		if lost := r.totalDelay / time.Duration(r.slowStreak); r.slowStreak%slowSteps == 0 && lost > found.Lost {
			found = Finding{Kind: Slow, Step: t.step, Ranks: []int{s.rank}, Lost: lost}
			found.Why = fmt.Sprintf("rank %d took %s longer than its peers on each of the last %d steps (last step: %.3gs, peers: %.3gs)",
				s.rank, lost.Round(time.Millisecond), r.slowStreak, s.Millis/1000, median/1000)
		}
	}
	return found
}
