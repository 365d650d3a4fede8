package scheduler

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// runningBlocker describes the run that keeps a gang from its reserved GPUs longest. For a gang without a
// reservation it uses that of the gang that it waits behind.
func (x *Explainer) runningBlocker(w *pending) (b gang.Blocker) {
	e, reserved := x.e, w.reservation
	for _, ahead := range []*pending{w.subqueue.class.All()[0], w.tier.leader} {
		if reserved == nil && ahead.queued() && ahead.Spec.GPU == w.Spec.GPU && w.wait.code != gang.CodeReservedOther && !e.cache.stuck(w.shape) {
			reserved = ahead.reservation
		}
	}
	if reserved == nil || startOf(reserved, x.now).Sub(x.now) < min(time.Minute, e.cfg.longWait()) {
		return b
	}
	gpus := smallest(w.Spec)
	c, last := claim{e: e, w: w, gpus: gpus, guaranteed: e.entitlements().withinGuarantee(w, gpus), upTo: byFairShare}, x.now
	var drawn map[*preemption.Budget]float64
	for r := range e.runs.on(reserved.Holds) {
		v, until := c.judge(r, false), r.end
		if v.ground != noGround && !v.from.After(x.now) { // there is nowhere to move it, or it cannot go with the others
			if drawn == nil {
				drawn = c.drawnBy(reserved.Holds)
			}
			v = c.withOthers(r, drawn)
		}
		if v.rule == gang.ProtectedFairShare && !e.returnsTurn(w) {
			v.rule = gang.ProtectedNoTurn
		}
		if v.ground != noGround && v.from.Before(until) {
			until = v.from
		}
		if r.stop != nil || v.rule == "" || until.Before(last) || until.Equal(last) && r.id > b.ID {
			continue
		}
		last, b = until, gang.Blocker{ID: r.id, Protection: v.rule, EndsInMillis: r.end.Sub(x.now).Milliseconds(), Guessed: r.guessed(x.now)}
		if v.ground != noGround {
			b.ForMillis = max(1, v.from.Sub(x.now).Milliseconds())
		}
	}
	return b
}

// drawnBy adds up what stopping all runs on some GPUs would take from each budget.
func (c *claim) drawnBy(holds []reservation.Hold) map[*preemption.Budget]float64 {
	drawn, seen := make(map[*preemption.Budget]float64), make(map[*run]bool)
	for r := range c.e.runs.on(holds) {
		if !seen[r] {
			seen[r] = true
			for _, d := range c.mayStop(r).draws {
				drawn[d.From] += d.GPUs
			}
		}
	}
	return drawn
}

// withOthers names the rule that keeps a run from being stopped together with the others in the gang's way, if any.
func (c *claim) withOthers(r *run, drawn map[*preemption.Budget]float64) verdict {
	v := c.mayStop(r)
	if v.ground == noGround {
		return v
	}
	for _, d := range v.draws {
		for key, budget := range c.budgets {
			if budget == d.From && budget.GPUs-drawn[budget]+d.GPUs < d.Needs {
				return verdict{rule: key.rule}
			}
		}
	}
	return verdict{}
}
