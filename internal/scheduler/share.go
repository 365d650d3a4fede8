package scheduler

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// tenant is who pays, with what it has used.
type tenant struct {
	Tenant
	waiting int // gangs
	running int // GPUs
	planned int // GPUs more that plans hold for it
	told    int // how many both were when its gangs were told why they wait
	// overtaken counts its gangs that wait and were passed by younger ones that run:
	// for each of the others its share is the same.
	overtaken int
	// past is its decayed use in GPUs: ln 2 / half_life times the integral of its
	// GPUs x 2^(-age / half_life). While it runs r GPUs it approaches r.
	past float64
}

func newTenant(t Tenant) *tenant {
	if t.Weight == 0 {
		t.Weight = 1
	}
	return &tenant{Tenant: t}
}

// tenant is the one of a name. One that the configuration does not name is there
// until forgetTenants.
func (e *Engine) tenant(name string) *tenant {
	t := e.tenants[name]
	if t == nil {
		t = newTenant(Tenant{Name: name})
		e.tenants[name] = t
		e.strangers = append(e.strangers, t)
	}
	return t
}

const (
	// maxStrangers bounds the tenants that the configuration does not name: any word
	// in a submission makes one, and each event looks at all.
	maxStrangers = 1000
	// noPast is the past use, in GPUs, below which a tenant is as one that never had
	// any.
	noPast = 0.001
)

// forgetTenants drops those that the configuration does not name, once they have
// nothing, and had nothing that counts still. A pile may go on naming one as spared:
// that matters only until GPUs are free again, which those were that it had.
func (e *Engine) forgetTenants() {
	e.strangers = slices.DeleteFunc(e.strangers, func(t *tenant) bool {
		if e.matters(t, e.now) {
			return false
		}
		delete(e.tenants, t.Name)
		return true
	})
}

// matters reports whether a tenant has, wants or lately had something, at a time
// since the last event.
func (e *Engine) matters(t *tenant, now time.Time) bool {
	return t.waiting > 0 || t.running > 0 || t.planned > 0 || e.pastAt(t, now) >= noPast
}

// CheckTenants tells whether gangs of these tenants may come together, at a time
// since the last event: there is a limit to those that the configuration does not
// name. Its error is a *gang.RefusedError.
func (e *Engine) CheckTenants(now time.Time, names ...string) error {
	fresh := make(map[string]bool)
	for _, name := range names {
		if e.tenants[name] == nil {
			fresh[name] = true
		}
	}
	if len(fresh) == 0 || len(e.strangers)+len(fresh) <= maxStrangers {
		return nil
	}
	there := 0
	for _, t := range e.strangers {
		there += btoi(e.matters(t, now))
	}
	if there+len(fresh) <= maxStrangers {
		return nil
	}
	return gang.TooManyTenants.Refuse("tenant", "%s no tenant block, and %d unconfigured tenants are already active (limit %d); add a block or use an existing tenant",
		lacking(slices.Sorted(maps.Keys(fresh))), there, maxStrangers)
}

// lacking names the first of some tenants as the subject of a sentence.
func lacking(names []string) string {
	if len(names) == 1 {
		return fmt.Sprintf("%q has", names[0])
	}
	return fmt.Sprintf("%q and %d more have", names[0], len(names)-1)
}

// share is what a tenant has, and had, for its weight.
func (e *Engine) share(t *tenant) float64 {
	if e.cfg.Policy.Arrival {
		return 0
	}
	return (float64(t.running) + t.past) / t.Weight
}

// shareOf is the share that decides on the place of a gang that waits: its
// tenant's, without what started from behind that gang.
func (e *Engine) shareOf(w *waiter) float64 {
	if w.passed == 0 || e.cfg.Policy.Arrival {
		return e.share(w.tenant)
	}
	return (float64(w.tenant.running-w.passed) + w.tenant.past) / w.tenant.Weight
}

// notePassed has the older gangs of a tenant that hold a future start keep their
// places when a younger one starts: what may not take the room that they have a
// claim to must not put them behind others either.
func (e *Engine) notePassed(w *waiter) {
	r := e.runs[w.ID]
	for _, c := range e.claims {
		if o := c.owner; o != nil && o.tier == w.tier && o.tenant == w.tenant && o.Seq < w.Seq {
			e.pass(o, r.size.gpus())
			r.behind = append(r.behind, o)
		}
	}
}

// pass notes that of the GPUs of those that started from behind a gang so many more
// are held.
func (e *Engine) pass(w *waiter, gpus int) {
	if e.isWaiting(w) {
		w.tenant.overtaken += btoi(w.passed+gpus != 0) - btoi(w.passed != 0)
	}
	w.passed += gpus
}

// maxSaved bounds what a tier may save up: so much of its min_share, or what its
// first gang costs.
const maxSaved = 10 * time.Minute

// account brings the past of tenants and the credit of tiers up to now.
func (e *Engine) account() {
	passed := e.now.Sub(e.accounted)
	e.accounted = e.now
	if passed <= 0 {
		return
	}
	e.keepPlaces(passed)
	if e.cfg.HalfLife > 0 {
		kept := e.kept(passed)
		for _, t := range e.tenants {
			t.past = t.fades(kept)
		}
	}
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

// kept is the part of past use that counts once more time has passed.
func (e *Engine) kept(passed time.Duration) float64 {
	return math.Exp2(-passed.Seconds() / e.cfg.HalfLife.Seconds())
}

// fades is the past of a tenant of which a part is kept, while it ran what it
// runs.
func (t *tenant) fades(kept float64) float64 {
	return float64(t.running) + (t.past-float64(t.running))*kept
}

// pastAt is the past of a tenant at a time since the last event.
func (e *Engine) pastAt(t *tenant, now time.Time) float64 {
	if passed := now.Sub(e.accounted); passed > 0 && e.cfg.HalfLife > 0 {
		return t.fades(e.kept(passed))
	}
	return t.past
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
		look := l.waiters[:min(len(l.waiters), maxLook)]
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
