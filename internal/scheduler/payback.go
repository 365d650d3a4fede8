package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// A restart or a growth takes time to repay. Neither happens on GPUs that higher tiers have lately needed
// more often than that, because the next of their gangs would undo it.

// peak is the most GPUs that the tiers above a tier held in one minute, after one of their gangs started.
type peak struct {
	At   time.Time `json:"at"`
	GPUs int       `json:"gpus"`
}

// notePeak follows a start in a tier.
func (e *Engine) notePeak(started *tier) {
	above := 0
	for _, t := range e.tiers {
		if slices.Contains(started.Preempts, t.Name) {
			t.addPeak(peak{e.now, above})
		}
		above += t.running
	}
}

func (t *tier) addPeak(p peak) {
	if last := len(t.peaks) - 1; last >= 0 && t.peaks[last].At.Truncate(time.Minute).Equal(p.At.Truncate(time.Minute)) {
		t.peaks[last] = peak{p.At, max(p.GPUs, t.peaks[last].GPUs)}
		return
	}
	t.peaks = slices.DeleteFunc(t.peaks, func(old peak) bool { return p.At.Sub(old.At) > 2*tuning.maxPayback })
	t.peaks = append(t.peaks, p)
}

// contestedUntil is the time until which so many GPUs more in a tier would not be repaid: the higher tiers
// needed them twice within the payback time, and the last was less than that ago. It may be zero or past.
func (e *Engine) contestedUntil(t *tier, gpus int, payback time.Duration) time.Time {
	room := e.capacity() - t.running - gpus
	payback = min(payback, tuning.maxPayback)
	var last time.Time
	for _, p := range slices.Backward(t.peaks) {
		switch {
		case cmp.Or(last, e.now).Sub(p.At) >= payback:
			return time.Time{}
		case p.GPUs <= room:
		case last.IsZero():
			last = p.At
		default:
			return last.Add(payback)
		}
	}
	return time.Time{}
}

// payback is how long a preempted run's next attempt must last to do as much work as its restart costs.
func (r *run) payback() time.Duration {
	if r.spec.Checkpoint == nil {
		return 2 * r.shape.load
	}
	return 2 * r.moveCost()
}

// backsOffUntil limits a gang's back-off, so that it makes progress however often it is preempted.
func (w *pending) backsOffUntil() time.Time { return w.Submitted.Add(tuning.maxPayback) }

// restartsAt is when a preempted gang's back-off from the free GPUs ends. It is zero or past if there is none.
func (e *Engine) restartsAt(w *pending) time.Time {
	if w.displaced.Payback == 0 {
		return time.Time{}
	}
	gpus, en := w.fewestGPUs(), e.entitlements()
	if gpus > e.cluster.GPUs(cluster.Free) || en.withinGuarantee(w, gpus) || float64(gpus) <= en.shortfall(w.tier) {
		return time.Time{}
	}
	return earlier(e.contestedUntil(w.tier, gpus, w.displaced.Payback), w.backsOffUntil())
}

// repaysGrowth reports whether a run would keep a larger size for long enough to repay growing and shrinking again.
func (e *Engine) repaysGrowth(r *run, z *placement.Size) bool {
	gain := 1 - z.Slower/r.size.Slower
	if gain <= 0 {
		return true // it would end sooner only on other GPUs
	}
	payback := min(2*r.moveCost().Seconds()/gain, tuning.maxPayback.Seconds())
	return !e.now.Before(e.contestedUntil(r.tier, z.GPUs()-r.size.GPUs(), time.Duration(payback*float64(time.Second))))
}

// mayDeferGrowth reports whether recent arrivals may keep any run from growing.
func (e *Engine) mayDeferGrowth() bool {
	return slices.ContainsFunc(e.runs.elastic, func(r *run) bool {
		peaks := r.tier.peaks
		return len(peaks) > 1 && e.now.Sub(peaks[len(peaks)-1].At) < tuning.maxPayback
	})
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
