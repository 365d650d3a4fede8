package scheduler

import (
	"math"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// victim is a run that an option displaces.
type victim struct {
	*run
	verdict
	halt
	// next is where it continues, smaller or elsewhere. It is nil if the run returns to the queue.
	next *placement.Result
}

// given is the number of GPUs that the victim's owner loses.
func (v *victim) given() int {
	if v.next != nil {
		return v.size.GPUs() - v.next.Size.GPUs()
	}
	return v.size.GPUs()
}

// arrange works out what becomes of the runs that leave a placement, and adds those that the gang's own
// limits require. If that fails, it returns no victims, and a run to search without.
func (s *victimSearch) arrange(chosen []preemption.Candidate, f *placement.Result) (victims []*victim, without *run) {
	holds := s.e.calendar.HoldsOf(f.Members)
	for _, c := range chosen {
		v := s.victim(c.Run.(*run))
		if v.ground != byMove && v.ground != byEnd {
			v.next = s.shrink(v.run, f.Size.Need, holds)
		}
		if v.grace > s.gang.tier.grace() && reservation.HitsWindow(holds, reservation.After(f.End, v.grace)) {
			return nil, v.run
		}
		victims = append(victims, &v)
	}
	if without = s.e.relocate(victims, f); without != nil {
		return nil, without
	}
	if without = overdrawn(victims); without != nil {
		return nil, without
	}
	for a := s.gang.tenant; a != nil; a = a.Parent() {
		excess := s.gang.quotaExcess(a, f.Size.GPUs())
		for _, v := range victims {
			if v.ground == asOwner && !s.gang.tier.outranks(v.run) && s.gang.tenant.Against(v.tenant) == a {
				excess, without = max(excess, s.e.cache.holdings(a).downTo(nil)+a.Planned+f.Size.GPUs()-a.Guarantee()), v.run
			}
		}
		if victims, excess = s.addOwn(victims, a, excess); excess > 0 {
			if without == nil && len(chosen) > 0 {
				without = victims[0].run
			}
			return nil, without
		}
	}
	s.limitSaves(victims)
	return victims, nil
}

// limitSaves leaves the victims only as long to save as the gang has not already waited for their protection.
func (s *victimSearch) limitSaves(victims []*victim) {
	w := s.gang
	left := w.tier.maxWait()
	for _, v := range victims {
		if v.rule == gang.ProtectedStartup && v.tier.ScaledProtection {
			left = min(left, w.tier.maxWait()-v.from.Sub(later(w.Submitted, v.began)))
		}
	}
	left = max(left, w.tier.grace())
	for _, v := range victims {
		if v.optional || v.grace <= left {
			continue
		}
		v.grace = left
		if v.takes() > left {
			v.halt = halt{Hard, v.unsaved(s.e.now), w.tier.grace()}
		}
	}
}

// overdrawn returns a victim for which a budget has nothing left, or nil. The search counted on elastic runs to shrink.
func overdrawn(victims []*victim) *run {
	for _, v := range victims {
		for _, d := range v.draws {
			spent, slack := 0.0, math.Inf(-1)
			for _, o := range victims {
				if at := slices.IndexFunc(o.draws, func(e preemption.Draw) bool { return e.From == d.From }); at >= 0 {
					e, more := o.draws[at], float64(o.given()-o.leastGiven())
					spent += e.GPUs + more
					slack = max(slack, e.GPUs-e.Needs+more*float64(btoi(e.Needs <= 1))) // a borrower goes whole
				}
			}
			if spent > d.From.GPUs+slack+1e-9 {
				return v.run
			}
		}
	}
	return nil
}

// addOwn adds the cheapest of an account's runs that the gang may stop, until the victims release so many of its
// GPUs. It also returns how many are still missing.
func (s *victimSearch) addOwn(victims []*victim, a *fairshare.Account, gpus int) ([]*victim, int) {
	for _, v := range victims {
		gpus -= v.given() * btoi(a.Includes(v.tenant))
	}
	if gpus <= 0 {
		return victims, 0
	}
	var own []preemption.Candidate
	for r := range s.e.runs.of(a) {
		if !slices.ContainsFunc(victims, func(v *victim) bool { return v.run == r }) {
			own = s.appendCandidate(own, r)
		}
	}
	slices.SortFunc(own, preemption.Candidate.Compare)
	placed := len(victims)
	for i := 0; i < len(own) && gpus > 0; i++ {
		if v := s.victim(own[i].Run.(*run)); v.ground != byMove && v.ground != byEnd && overdrawn(append(victims, &v)) == nil {
			victims, gpus = append(victims, &v), gpus-v.given()
		}
	}
	for i := len(victims) - 1; i >= placed; i-- {
		if given := victims[i].given(); gpus+given <= 0 { // a wider one made it unnecessary
			victims, gpus = slices.Delete(victims, i, i+1), gpus+given
		}
	}
	return victims, gpus
}

// preempt plans a gang's start, and stops, shrinks or moves its victims.
func (p *pass) preempt(w *pending, o *option, ph phase) {
	e, grace := p.e, w.tier.grace()
	end := e.timeAt(o.target.End)
	rights := claim{e: e, w: w, gpus: o.target.Size.GPUs()}
	made := &plan{owner: w.ID, phase: ph, loan: p.loanFor(w, o.target), target: o.target, holds: o.holds, made: e.now, tenant: w.tenant, more: o.target.Size.GPUs()}
	for _, v := range o.victims {
		made.victims, grace = append(made.victims, v.run), max(grace, v.grace)
		v.displaced = e.displace(v, end)
		if !rights.takesTurn(v, o.victims) {
			continue
		}
		if v.tier == w.tier {
			v.displaced.Lent = v.place
		}
		if made.loan.Lender == "" && (v.tier != w.tier || !e.cfg.yields(w)) { // fair share ends the turn of a gang that saves
			made.loan = e.turnFrom(v.id, end)
		}
	}
	made.by, o.target.End = e.now.Add(grace), reservation.After(o.target.End, grace)
	w.setPlan(made)
	p.commit(made, w)
	e.plans.notePreemption(e.now)
	for _, v := range o.victims {
		s := Stop{Cause: Preempted, Mode: v.mode, For: w.ID, Optional: v.optional, By: made.by}
		if v.next != nil {
			if s.Cause, s.To = Resized, v.next.Size.GPUs(); v.ground == byMove {
				s.Cause = Moved
			}
			p.holdFor(v.run, v.next, made.by)
		}
		v.plan = made
		e.stop(v.run, s)
	}
	p.repeat = e.holdQuotas() || p.repeat // the victims can no longer free quota for other gangs
	if !p.repeat {
		e.resetCalendar() // reservations hide that the victims now end sooner
	}
}
