package preempt

import (
	"cmp"
	"math"
	"slices"

	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/resize"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// arrange decides whether each chosen run stops, shrinks or moves. It also adds the victims that the gang's own
// quotas and guarantees require. If that fails, it returns no victims, and a run to exclude from the next search.
func (s *victimSearch) arrange(chosen []preemption.Candidate, placed *placement.Result) (victims []*protect.Victim, excluded *state.Run) {
	holds := s.Engine.Calendar.HoldsOf(placed.Members)
	for _, c := range chosen {
		v := s.victim(c.Run.(*state.Run))
		if v.Ground != protect.ByMove && v.Ground != protect.ByEnd {
			v.Next = resize.Shrink(s.Chooser.Pass, v.Run, placed.Size.Need, holds)
		}
		if v.Grace > protect.Grace(s.Gang.Tier) && reservation.HitsWindow(holds, s.Access, s.Engine.SpanUntil(reservation.After(placed.End, v.Grace))) {
			return nil, v.Run
		}
		if v.Ground == protect.ByWindow && !s.takesReservedNode(v.Run, holds) {
			return nil, v.Run
		}
		victims = append(victims, &v)
	}
	excluded = relocate(s.Engine, victims, placed)
	if excluded != nil {
		return nil, excluded
	}
	excluded = overdrawnVictim(victims)
	if excluded != nil {
		return nil, excluded
	}
	for a := s.Gang.Tenant; a != nil; a = a.Parent() {
		excess := admit.QuotaExcess(s.Gang, a, placed.Size.GPUs())
		for _, v := range victims {
			if v.Ground == protect.AsOwner && !s.Gang.Tier.Outranks(v.Run) && s.Gang.Tenant.AccountAgainst(v.Tenant) == a {
				excess = max(excess, entitlement.HoldingsOf(s.Engine, a).GPUsDownTo(nil)+a.Planned+placed.Size.GPUs()-a.Guarantee())
				excluded = v.Run
			}
		}
		victims, excess = s.addAccountVictims(victims, a, excess)
		if excess > 0 {
			if excluded == nil && len(chosen) > 0 {
				excluded = victims[0].Run
			}
			return nil, excluded
		}
	}
	s.limitSaves(victims)
	return victims, nil
}

// limitSaves shortens the victims' grace periods by the time that the gang has already waited for their protection.
func (s *victimSearch) limitSaves(victims []*protect.Victim) {
	pending := s.Gang
	left := protect.MaxWait(pending.Tier)
	for _, v := range victims {
		if v.Rule == ganginfo.ProtectedStartup && v.Tier.ScaledProtection {
			left = min(left, protect.MaxWait(pending.Tier)-v.From.Sub(state.Later(pending.Submitted, v.ClaimedAt())))
		}
	}
	left = max(left, protect.Grace(pending.Tier))
	for _, v := range victims {
		if v.Optional || v.Ground == protect.ByWindow || v.Grace <= left {
			continue
		}
		v.Grace = left
		if v.Duration() > left {
			v.Halt = protect.Halt{Mode: contract.Hard, Wasted: v.UnsavedTime(s.Engine.Now), Grace: protect.Grace(pending.Tier)}
		}
	}
}

// overdrawnVictim returns a victim whose budget is exceeded, or nil. That can happen because the search assumed that
// elastic runs would shrink.
func overdrawnVictim(victims []*protect.Victim) *state.Run {
	for _, v := range victims {
		for _, d := range v.Draws {
			spent := 0.0
			slack := math.Inf(-1)
			for _, o := range victims {
				if at := slices.IndexFunc(o.Draws, func(e preemption.Draw) bool { return e.From == d.From }); at >= 0 {
					e := o.Draws[at]
					extraGPUs := float64(o.GPUsLost() - o.MinGPUsLost())
					spent += e.GPUs + extraGPUs
					// A run that borrows any GPU may be stopped entirely.
					slack = max(slack, e.GPUs-e.MinRemaining+extraGPUs*float64(btoi(e.MinRemaining <= 1)))
				}
			}
			if spent > d.From.GPUs+slack+1e-9 {
				return v.Run
			}
		}
	}
	return nil
}

// addAccountVictims adds victims from among an account's own runs, cheapest first, until the victims release gpus of
// the account's GPUs. It also returns how many GPUs are still missing.
func (s *victimSearch) addAccountVictims(victims []*protect.Victim, a *fairshare.Account, gpus int) ([]*protect.Victim, int) {
	for _, v := range victims {
		gpus -= v.GPUsLost() * btoi(a.Includes(v.Tenant))
	}
	if gpus <= 0 {
		return victims, 0
	}
	var own []preemption.Candidate
	for r := range s.Engine.Runs.Of(a) {
		if !slices.ContainsFunc(victims, func(v *protect.Victim) bool { return v.Run == r }) {
			own = s.appendCandidate(own, r)
		}
	}
	slices.SortFunc(own, preemption.Candidate.Compare)
	placed := len(victims)
	for i := 0; i < len(own) && gpus > 0; i++ {
		if v := s.victim(own[i].Run.(*state.Run)); v.Ground != protect.ByMove && v.Ground != protect.ByEnd && overdrawnVictim(append(victims, &v)) == nil {
			victims = append(victims, &v)
			gpus -= v.GPUsLost()
		}
	}
	for i := len(victims) - 1; i >= placed; i-- {
		if given := victims[i].GPUsLost(); gpus+given <= 0 { // A wider victim has made this one unnecessary.
			victims = slices.Delete(victims, i, i+1)
			gpus += given
		}
	}
	return victims, gpus
}

// relocate finds destinations for the victims that move, widest first. It returns a victim that has no destination, or nil.
func relocate(e *state.Engine, victims []*protect.Victim, placed *placement.Result) *state.Run {
	movers := slices.DeleteFunc(slices.Clone(victims), func(v *protect.Victim) bool { return v.Ground != protect.ByMove })
	if len(movers) == 0 {
		return nil
	}
	defer e.Cluster.Rollback(e.Cluster.Mark())
	take := func(placed *placement.Result) {
		for _, h := range e.Calendar.HoldsOf(placed.Members) {
			e.Cluster.Allocate(h.Timeline.Node, h.GPUs&h.Timeline.Node.Free(), placed.Size.Need)
		}
	}
	for _, v := range victims {
		e.Selector.Vacate(v.Run)
	}
	take(placed)
	for _, v := range victims {
		if v.Next != nil {
			take(v.Next)
		}
	}
	slices.SortStableFunc(movers, func(a, b *protect.Victim) int { return cmp.Compare(b.Size.PerNode, a.Size.PerNode) })
	for _, v := range movers {
		v.Next = resize.Destination(e, v.Run, v.Shape.SpeedOn(v.GPU))
		if v.Next == nil {
			return v.Run
		}
		take(v.Next)
	}
	return nil
}
