package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// inherit gives a gang that is queued again what its last attempt has shown.
func (e *Engine) inherit(w *pending, last *run) {
	w.Lost = last.lostBy(w.Gang, e.now)
	if w.Lost > 0 && !last.paced { // its checkpoint does not show how far it got
		w.estimate = max(last.estimate, estimateOf(w.Spec, last.progress(e.now)))
		w.setShape(w.shape)
	}
	if last.stop != nil && last.stop.Cause == Preempted {
		w.displaced = last.displaced
		w.displaced.Payback *= time.Duration(btoi(!w.shape.loadMatters)) // the rules for warm lanes price its restart
	}
}

// lostBy returns Gang.Lost for the run's gang, which is queued again.
func (r *run) lostBy(g Gang, now time.Time) time.Duration {
	// An unreported save in the first minute and the first half of a run may be only what the program writes at every start.
	startupOnly := r.saved == r.done && g.Done-r.done < time.Minute && r.ran(now) > 2*(g.Done-r.done)
	switch {
	case g.Done > r.done && !startupOnly:
		return g.Lost
	case r.stop == nil || r.stop.For == "":
		return max(g.Lost, r.lost)
	}
	return max(g.Lost, r.lost, r.ran(now), tuning.leastLoss)
}

// displacement is what a preemption means for the victim's next start.
type displacement struct {
	// PreemptsFrom is when it may preempt others. Until then it waits for its preemptor to end.
	PreemptsFrom time.Time `json:"preempts_from,omitzero"`
	// Payback is how long its next attempt must run to repay the restart, if a higher tier preempted it.
	Payback time.Duration `json:"payback_ns,omitempty"`
	// Lent are its GPUs, if it gave them up for another tenant's turn.
	Lent gang.Placement `json:"lent,omitempty"`
}

// displace returns the displacement of a victim whose preemptor is expected to end at a time.
func (e *Engine) displace(v *victim, end time.Time) (d displacement) {
	if runs := end.Sub(e.now); runs <= tuning.briefRun {
		d.PreemptsFrom = e.now.Add(min(2*runs, tuning.briefRun)) // the estimate may be short
	}
	if v.ground == byTier {
		d.Payback = v.payback()
	}
	return d
}

// forgetDisplaced drops the gangs whose displacement no longer delays them.
func (q *pendingQueue) forgetDisplaced(now time.Time) {
	q.displaced = slices.DeleteFunc(q.displaced, func(w *pending) bool {
		if !now.Before(w.displaced.PreemptsFrom) {
			w.displaced.PreemptsFrom = time.Time{}
		}
		if w.displaced.Payback > 0 && !now.Before(w.backsOffUntil()) {
			w.displaced.Payback = 0
			w.flag()
		}
		return !w.displaced.matters()
	})
}

func (d *displacement) matters() bool {
	return d.Payback > 0 || d.Lent != nil || !d.PreemptsFrom.IsZero()
}
