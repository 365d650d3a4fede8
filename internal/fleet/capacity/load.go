package capacity

import (
	"cmp"
	"fmt"
	"slices"
)

const (
	// switchSaving is the fraction by which a new node must be cheaper to replace an existing one.
	switchSaving = 0.2
	// backlogBoots is the time in which a backlog should be cleared, in boot times.
	backlogBoots = 3.0
)

// load is a class's demand, in GPUs at speed 1. Unlike a gang, it can be divided freely among machines.
type load struct {
	class *class
	gpus  float64
}

// loads has at most one entry per class.
type loads []load

func (ls loads) plus(c *class, gpus float64) loads {
	if i := slices.IndexFunc(ls, func(l load) bool { return l.class == c }); i >= 0 {
		ls[i].gpus += gpus
		return ls
	}
	return append(ls, load{c, gpus})
}

func (ls loads) total() (gpus float64) {
	for _, l := range ls {
		gpus += l.gpus
	}
	return gpus
}

// constrainedFirst sorts the loads so that the classes with the fewest offers come first.
func (ls loads) constrainedFirst() loads {
	slices.SortStableFunc(ls, func(a, b load) int { return cmp.Compare(len(a.class.offers), len(b.class.offers)) })
	return ls
}

// plusForecast adds gpus to the loads, divided among the classes in the proportions of the recent arrivals.
func (r *round) plusForecast(ls loads, gpus float64) loads {
	for _, a := range r.forecast.prediction.mix {
		ls = ls.plus(r.classOf(a.sample), gpus*a.amount)
	}
	return ls
}

// backlog returns the capacity that short pending gangs need in addition to the expected arrivals.
func (r *round) backlog() (ls loads) {
	for i := range r.Demand.Pending {
		if g := &r.Demand.Pending[i]; g.Work <= r.horizon {
			if c := r.classOf(g); c.blocked == nil {
				ls = ls.plus(c, float64(g.GPUs)*g.Work.Seconds()/max(backlogBoots*r.horizon.Seconds(), g.TargetWait.Seconds()))
			}
		}
	}
	return ls
}

// allocation spreads loads over the GPUs that long gangs do not hold, and marks the machines that it needs.
type allocation struct {
	*round
	// spotLeft is the load that may still go to spot nodes.
	spotLeft float64
	// readyOnly excludes the machines that are not ready yet.
	readyOnly bool
}

func (r *round) newAllocation(gpus float64) *allocation {
	a := &allocation{round: r, spotLeft: r.cfg.MaxSpotShare * gpus}
	for _, s := range r.sources {
		for _, m := range s.machines {
			m.spareGPUs = float64(len(m.freeAfter) - m.longHeldGPUs)
			a.spotLeft += r.cfg.MaxSpotShare * float64(m.longHeldGPUs)
			if s.spot {
				a.spotLeft -= float64(m.longHeldGPUs)
			}
		}
	}
	return a
}

// coverForecast orders nodes for the expected arrivals, their headroom and the backlog.
func (r *round) coverForecast() {
	f := &r.forecast.prediction
	if f.gpus == 0 {
		return
	}
	backlog := r.backlog()
	a := r.newAllocation(f.gpus + f.headroom + backlog.total())
	reason := fmt.Sprintf("arrivals need %.0f GPUs, headroom %.0f and the backlog %.0f", f.gpus, f.headroom, backlog.total())
	for _, l := range r.plusForecast(nil, f.gpus+f.headroom).constrainedFirst() {
		a.coverLasting(&l, reason)
	}
	for _, l := range backlog.constrainedFirst() {
		a.useExisting(&l)
		a.order(&l, l.class.offers, reason)
	}
}

// coverLasting finds machines for a long-term load. It orders new nodes rather than use existing ones that cost much
// more. That moves the fleet back to a cheap pool after it has fallen back to an expensive one.
func (a *allocation) coverLasting(l *load, reason string) {
	offers := l.class.offers
	for i := range offers {
		cheaper := slices.IndexFunc(offers, func(o offer) bool { return o.cost >= (1-switchSaving)*offers[i].cost })
		a.order(l, offers[:cheaper], reason)
		a.use(l, &offers[i], offers[i].machines, a.spotLimited(l.class, &offers[i]))
	}
	a.order(l, offers, reason)
}

// useExisting covers a load with the cheapest existing machines. It exceeds the spot share only as a last resort.
func (a *allocation) useExisting(l *load) {
	for _, strict := range []bool{true, false} {
		for i := range l.class.offers {
			o := &l.class.offers[i]
			a.use(l, o, o.machines, strict && a.spotLimited(l.class, o))
		}
	}
}

// use covers as much of a load as it can with the spare GPUs of machines. If limited is set, it stops at max_spot_share.
func (a *allocation) use(l *load, o *offer, machines []*machine, limited bool) {
	for _, m := range machines {
		if l.gpus < epsilon || limited && a.spotLeft < epsilon {
			return
		}
		if m.spareGPUs < epsilon || len(m.freeAfter)-m.longHeldGPUs < o.slots || a.readyOnly && m.node == nil || !a.fits(l.class, o, m) {
			continue
		}
		taken := min(l.gpus, m.spareGPUs*o.workPerGPU)
		m.spareGPUs -= taken / o.workPerGPU
		m.needed = true
		l.gpus -= taken
		if o.spot {
			a.spotLeft -= taken
		}
	}
}

// order covers a load with new machines from the cheapest offers.
func (a *allocation) order(l *load, offers []offer, reason string) {
	if l.gpus < epsilon {
		return
	}
	remaining := slices.DeleteFunc(slices.Clone(offers), func(o offer) bool { return !o.orderable() })
	for l.gpus >= epsilon && len(remaining) > 0 {
		i := diversify(remaining)
		o := &remaining[i]
		var m *machine
		if !a.spotLimited(l.class, o) || a.spotLeft >= o.workPerGPU*float64(o.shape.GPUs) {
			m = a.growByOne(o.source, reason)
		}
		if m == nil {
			remaining = slices.Delete(remaining, i, i+1)
			continue
		}
		m.spareGPUs = float64(len(m.freeAfter) - m.longHeldGPUs)
		a.use(l, o, []*machine{m}, false)
	}
}

// diversify returns the index of the cheapest offer. Among spot pools of similar cost it picks the smallest, so that
// the provider reclaiming one pool takes less of the fleet.
func diversify(offers []offer) (best int) {
	for i, o := range offers {
		if offers[0].spot && o.spot && (1-switchSaving)*o.cost <= offers[0].cost && len(o.machines) < len(offers[best].machines) {
			best = i
		}
	}
	return best
}
