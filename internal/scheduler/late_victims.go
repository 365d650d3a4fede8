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
		sizes := slices.DeleteFunc(slices.Clone(w.sizes), func(z placement.Size) bool { return z.GPUs() != p.target.Size.GPUs() })
		if e.shapes.fitsFree(sizes) {
			e.startElsewhere(p, w, sizes)
		}
	}
}

// startElsewhere starts a plan's owner if it fits on free GPUs that neither another plan, nor a
// reservation of its own or a higher tier holds.
func (e *Engine) startElsewhere(own *plan, w *pending, sizes []placement.Size) {
	search := newPass(e, 1)
	e.resetCalendarWithout(own)
	for _, other := range e.queue.reserved {
		if other != w && other.queued() && other.reservation != nil && other.tier.rank <= w.tier.rank {
			e.calendar.Add(other.reservation)
		}
	}
	e.cache.reservationsChanged()

	c := search.choices(w, own.phase)
	c.sizes = sizes
	c.eachSize(true, anywhere, c.offerStart)
	if c.best == nil {
		return
	}
	target := c.adjust(c.best.target)
	e.plans.remove(own, w)
	search.launch(w, target, own.phase)
}
