package scheduler

import (
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// CheckTenants tells whether gangs of these tenants may come together, at a time
// since the last event: there is a limit to those that the configuration does not
// name. Its error is a *gang.RefusedError.
func (e *Engine) CheckTenants(now time.Time, names ...string) error {
	return e.ledger.Admit(now, names)
}

// share is what a tenant has, and had, for its weight.
func (e *Engine) share(t *fairshare.Account) float64 {
	if e.cfg.Policy.Arrival {
		return 0
	}
	return t.Usage(0)
}

// shareOf is the share that decides on the place of a gang that waits: its
// tenant's, without what started from behind that gang.
func (e *Engine) shareOf(w *waiter) float64 {
	if w.passed == 0 || e.cfg.Policy.Arrival {
		return e.share(w.tenant)
	}
	return w.tenant.Usage(w.passed)
}

// notePassed has the older gangs of a tenant that hold a reservation keep their
// places when a younger one starts: what may not take the room that they have a
// claim to must not put them behind others either.
func (e *Engine) notePassed(w *waiter) {
	r := e.runs[w.ID]
	for _, c := range e.calendar.All() {
		if o := e.ownerOf(c); o != nil && o.tier == w.tier && o.tenant == w.tenant && o.Seq < w.Seq {
			e.pass(o, r.size.GPUs())
			r.behind = append(r.behind, o)
		}
	}
}

// pass notes that of the GPUs of those that started from behind a gang so many more
// are held.
func (e *Engine) pass(w *waiter, gpus int) {
	if e.isWaiting(w) {
		w.tenant.Overtaken += btoi(w.passed+gpus != 0) - btoi(w.passed != 0)
	}
	w.passed += gpus
}

// maxSaved bounds what a tier may save up: so much of its min_share, or what its
// first gang costs.
const maxSaved = 10 * time.Minute

// account brings the past of tenants and the credit of tiers up to now.
func (e *Engine) account() {
	passed := e.ledger.Advance(e.now)
	if passed <= 0 {
		return
	}
	e.keepPlaces(passed)
	for _, t := range e.tiers {
		if t.MinShare == 0 || t.gangs == 0 {
			continue
		}
		most := t.MinShare * float64(e.capacity()) * maxSaved.Seconds()
		if w := e.firstOf(t); w != nil {
			most = max(most, w.price())
		}
		t.credit = min(t.credit+max(e.missing(t), 0)*passed.Seconds(), max(most, t.credit))
	}
}

// missing is how many GPUs a tier holds less than its min_share; negative
// where it holds more.
func (e *Engine) missing(t *tier) float64 {
	return t.MinShare*float64(e.capacity()) - float64(t.running)
}

// capacity is the number of GPUs in order.
func (e *Engine) capacity() int {
	n := 0
	for _, m := range e.cluster.Models() {
		n += e.cluster.Root().GPUs(cluster.Usable, m)
	}
	return n
}

// creditAt is when a tier will have saved up for its first gang, if that is to
// be.
func (e *Engine) creditAt(t *tier) (time.Time, bool) {
	missing := e.missing(t)
	if t.MinShare == 0 || t.gangs == 0 || missing <= 0 {
		return time.Time{}, false
	}
	w := e.firstOf(t)
	if w == nil || t.credit >= w.price() || float64(smallest(w.Spec)) <= missing {
		return time.Time{}, false
	}
	return e.now.Add(time.Duration(math.Ceil((w.price() - t.credit) / missing * float64(time.Second)))), true
}

// firstOf is the gang of a tier that would be considered first; nil where all wait
// for another thing than room.
func (e *Engine) firstOf(t *tier) *waiter {
	var best *waiter
	var bestShare float64
	for _, l := range t.lines {
		look := l.All()[:min(len(l.All()), maxLook)]
		at := slices.IndexFunc(look, func(w *waiter) bool { return !e.aside(w) })
		if at < 0 {
			continue
		}
		w := look[at]
		share := e.shareOf(w)
		if best == nil || share < bestShare || share == bestShare && w.Seq < best.Seq {
			best, bestShare = w, share
		}
	}
	return best
}

// anyOwed reports whether a tier that has gangs waiting holds less than its
// min_share.
func (e *Engine) anyOwed() bool {
	return slices.ContainsFunc(e.tiers, func(t *tier) bool { return t.MinShare > 0 && t.gangs > 0 && e.missing(t) > 0 })
}
