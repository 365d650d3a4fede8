package scheduler

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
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
	for r := range e.runs.on(reserved.Holds) {
		v, until := c.judge(r, false), r.end
		if v.ground != noGround && !v.from.After(x.now) { // there is nowhere to move it, or it cannot go with the others
			v = c.withOthers(r)
		}
		if v.ground != noGround && v.from.Before(until) {
			until = v.from
		}
		if r.stop != nil || v.rule == "" || until.Before(last) || until.Equal(last) && r.id > b.ID {
			continue
		}
		last, b = until, gang.Blocker{ID: r.id, Protection: v.rule, EndsInMillis: r.end.Sub(x.now).Milliseconds()}
		if v.ground != noGround {
			b.ForMillis = max(1, v.from.Sub(x.now).Milliseconds())
		}
	}
	return b
}

// withOthers names the rule that keeps a run from being stopped together with its owner's other runs, if any.
func (c *claim) withOthers(r *run) verdict {
	v := c.mayStop(r)
	if v.ground == noGround {
		return v
	}
	for key, budget := range c.budgets {
		if len(v.draws) > 0 && budget == v.draws[0].From {
			return verdict{rule: key.rule}
		}
	}
	return verdict{}
}
