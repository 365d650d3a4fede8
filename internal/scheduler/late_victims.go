package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/placement"
)

// lateAt returns when the owner of a plan stops insisting on its victims' GPUs. They are late after the
// grace period. The owner may have chosen them for their warm lanes, so it also waits as long as a load takes.
func (p *plan) lateAt(w *pending) time.Time { return p.by.Add(w.shape.load) }

// bypassLateVictim starts one of a tier's preemptors on other free GPUs, if its victims are slow to exit or cannot exit.
// It follows the tier's turns, so that it respects their reservations. A start requires a new pass, which drops the plan's own.
func (p *pass) bypassLateVictim(t *tier) (started bool) {
	e := p.e
	for _, late := range e.plans.all {
		w := e.queue.byID[late.owner]
		if w == nil || w.tier != t || w.plan != late || e.now.Before(late.lateAt(w)) || late.awaitsQuota() {
			continue
		}
		if target := p.placeElsewhere(late, w); target != nil {
			e.plans.remove(late, w)
			p.launch(w, target, late.phase)
			return true
		}
	}
	return false
}

// placeElsewhere places a plan's owner at its planned size on free, unreserved GPUs. It may return nil.
func (p *pass) placeElsewhere(late *plan, w *pending) *placement.Result {
	sizes := slices.DeleteFunc(slices.Clone(w.sizes), func(z placement.Size) bool { return z.GPUs() != late.target.Size.GPUs() })
	if !p.e.shapes.fitsFree(sizes) {
		return nil
	}
	c := p.choices(w, late.phase)
	c.sizes = sizes
	c.eachSize(true, anywhere, c.offerStart)
	if c.best == nil {
		return nil
	}
	return c.adjust(c.best.target)
}
