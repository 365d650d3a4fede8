package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/placement"
)

// lateAt returns when the owner of a plan stops insisting on its victims' GPUs. They are late after the
// grace period. The owner may have chosen them for their warm lanes, so it also waits as long as a load takes.
func (p *plan) lateAt(w *pending) time.Time { return p.by.Add(w.shape.load) }

// bypassLateVictims starts preemptors on other free GPUs if their victims are slow to exit, or cannot exit.
func (e *Engine) bypassLateVictims() {
	for _, p := range slices.Clone(e.plans.all) {
		w := e.queue.byID[p.owner]
		if w == nil || w.plan != p || e.now.Before(p.lateAt(w)) || p.awaitsQuota() {
			continue
		}
		if target := e.placeElsewhere(p, w); target != nil {
			e.plans.remove(p, w)
			e.start(w, target, p.phase)
		}
	}
}

// placeElsewhere places a plan's owner at its planned size, on free GPUs that no other plan holds. It may return nil.
func (e *Engine) placeElsewhere(own *plan, w *pending) *placement.Result {
	search := newPass(e, 1)
	e.resetCalendarWithout(own)
	c := search.choices(w, own.phase)
	c.sizes = slices.DeleteFunc(slices.Clone(w.sizes), func(z placement.Size) bool { return z.GPUs() != own.target.Size.GPUs() })
	c.eachSize(true, anywhere, c.offerStart)
	if c.best == nil {
		return nil
	}
	return c.best.target
}
