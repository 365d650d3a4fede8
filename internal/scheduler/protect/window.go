package protect

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// A tenant window reserves nodes for the tenants that it admits. Three rules give those tenants the GPUs:
//   - Another tenant's gang starts there only if it ends in time, or can yield (AccessOf).
//   - A run that can save leaves before the window begins (LeavesAt).
//   - During the window, an admitted gang may stop any other tenant's preemptible run there (the ground ByWindow).
//
// A run that cannot save is not stopped in advance, because the admitted tenants may never need its GPUs.

const explainWindow = "runs on nodes that are reserved for its tenant"

const (
	// QuickSave is the longest save with which a gang may borrow the GPUs of an active tenant window.
	QuickSave = 2 * time.Minute
	// yieldsAtOnce is the MaxHold of a gang that need not leave in advance.
	yieldsAtOnce = time.Nanosecond
	// holdPrecision rounds the times in an Access up, so that similar gangs have the same shape.
	holdPrecision = time.Minute
)

// AccessOf returns how a gang may use the nodes of tenant windows. It is the same for all gangs of a shape.
func AccessOf(e *state.Engine, pending *state.Pending) (a reservation.Access) {
	if len(e.Windows.Tenants) == 0 {
		return a
	}
	a = accessOnceLoaded(e, &pending.Gang)
	if a.MinHold > 0 {
		a.MinHold += pending.Shape.Load
	}
	if a.MaxHold > yieldsAtOnce {
		a.MaxHold += pending.Shape.Load
	}
	return a
}

// WindowKey returns the part of a gang's shape key on which its access depends. It is empty without tenant windows.
func WindowKey(e *state.Engine, g contract.Gang) string {
	if len(e.Windows.Tenants) == 0 {
		return ""
	}
	return fmt.Sprint(" with access ", accessOnceLoaded(e, &g))
}

// accessOnceLoaded is AccessOf without the time to load the gang's model.
func accessOnceLoaded(e *state.Engine, g *contract.Gang) (a reservation.Access) {
	s := g.Spec
	if _, admitted := slices.BinarySearch(e.Windows.Tenants, s.Tenant); admitted {
		a.Tenant = s.Tenant
	}
	switch {
	case s.Warmup, s.Tenant == gang.WarmupTenant && len(s.Checks) > 0: // Reserved nodes need their lanes and checks too.
		a.MaxHold = yieldsAtOnce
		a.Borrows = true
		return a
	case s.Pinned, e.Config.Policy.NoPreemption: // Only max_run would end the gang if its estimate were false.
		a.MinHold = roundHold(cmp.Or(s.MaxRun, contract.MaxEstimate))
		return a
	}
	a.Borrows = losesLittle(g)
	if !a.Borrows {
		a.MinHold = roundHold(contract.UnestimatedRun(s))
	}
	if hasCheckpoint(&e.Config, s, g.Done) {
		c := s.Checkpoint
		a.MaxHold = roundHold(c.Restore + MinRun(&e.Config, c.Cost+c.Restore) + stopGraceFor(c.Cost))
		a.Borrows = a.Borrows || c.Cost <= QuickSave
	} else if a.Borrows && !e.Config.Policy.Checkpoints(s) {
		a.MaxHold = yieldsAtOnce
	}
	return a
}

// losesLittle reports whether a gang would lose under MaxWait if it were stopped. A short learned estimate counts for a
// gang without checkpoints, because that gang gets only a trial run (see LeavesAt). No estimate counts once the gang
// has outlasted it.
func losesLittle(g *contract.Gang) bool {
	s := g.Spec
	expected := max(g.Remaining(), g.Lost)
	withinEstimate := g.Done < s.Estimate
	longest := contract.UnestimatedRun(s)
	if longest == 0 {
		return withinEstimate && expected < contract.MaxWait
	}
	getsTrial := s.LearnedEstimate && s.Checkpoint == nil && withinEstimate && expected <= state.LongestTried
	return getsTrial || longest < contract.MaxWait
}

func roundHold(d time.Duration) time.Duration { return (d + holdPrecision - 1).Truncate(holdPrecision) }

// LeavesAt returns when a run must be stopped because of another tenant's window, or the zero time. A run that can save
// is stopped so that it has saved when the window begins. A trial run is stopped before it has much to lose.
func LeavesAt(e *state.Engine, r *state.Run, w *contract.Window) time.Time {
	switch {
	case r.Stop != nil, r.Spec.Pinned, w.Admits(r.Spec.Tenant):
		return time.Time{}
	case !e.Config.Policy.Checkpoints(r.Spec):
		if onTrial(e, r, w) {
			return r.TrialEnd()
		}
		return time.Time{}
	case !r.Began.Before(w.From), failedToLeave(r, w):
		return time.Time{}
	}
	at := w.From.Add(-OptionalStopGrace(r))
	// A run that is about to end may do so. A run that has started since was allowed to because of its expected end.
	guessed := r.EndIsGuessed(e.Now) || r.Spec.LearnedEstimate && !r.EstimateFromProgress
	if !r.End.After(w.From) && (!guessed || !r.Began.Before(at)) {
		return state.Later(at, r.End)
	}
	return at
}

// onTrial reports whether only a short learned estimate keeps a run that cannot save out of a window's way, and a stop
// would still lose under MaxWait.
func onTrial(e *state.Engine, r *state.Run, w *contract.Window) bool {
	longest := contract.UnestimatedRun(r.Spec)
	triedEstimate := r.Spec.LearnedEstimate && max(r.Spec.Estimate, r.Lost) <= state.LongestTried
	return triedEstimate && longest >= contract.MaxWait && r.Ready.Add(longest).After(w.From) && r.TrialEnd().Before(w.Until) &&
		r.TimeRunning(e.Now) < contract.MaxWait && !e.Config.Policy.NoPreemption
}

// Obstructs reports whether a run may still be on a window's nodes when it begins, and cannot leave without a large loss.
func Obstructs(e *state.Engine, r *state.Run, w *contract.Window, now time.Time) bool {
	endIsKnown := !r.EndIsGuessed(now)
	switch {
	case r.Stop != nil, w.Admits(r.Spec.Tenant), endIsKnown && !r.End.After(w.From):
		return false
	case r.Spec.Pinned:
		return true
	case e.Config.Policy.Checkpoints(r.Spec):
		return failedToLeave(r, w)
	}
	ownersEnd := endIsKnown && !r.Spec.LearnedEstimate
	return !onTrial(e, r, w) && (!ownersEnd || r.End.Sub(r.Ready) >= contract.MaxWait)
}

// failedToLeave reports whether a run was asked to save for a window, and did not.
func failedToLeave(r *state.Run, w *contract.Window) bool {
	return r.UnsavedAfter > 0 && !r.Ready.Add(r.UnsavedAfter).Before(w.From.Add(-OptionalStopGrace(r)))
}

// Intrudes reports whether a run holds GPUs that an active window reserves for a tenant, and not for the run's tenant.
func Intrudes(e *state.Engine, r *state.Run, tenant string) bool {
	return slices.ContainsFunc(r.Seats, func(s *state.Seat) bool { return s != nil && Entitles(e, s.Node, tenant, r.Spec.Tenant) })
}

// Entitles reports whether the active windows reserve a node for one tenant, and not for another.
func Entitles(e *state.Engine, n *cluster.Node, tenant, other string) bool {
	return e.StandingOn(n, tenant) == reservation.Admitted && e.StandingOn(n, other) == reservation.Excluded
}

// shieldedByWindow reports whether all of a run's nodes are reserved for its tenant, and not for the gang's. A run that
// also has other nodes is not shielded, or one reserved node would put any number of others beyond the tiers' reach.
func (c *Claim) shieldedByWindow(r *state.Run) bool {
	e := c.Engine
	exposed := func(s *state.Seat) bool { return s != nil && !Entitles(e, s.Node, r.Spec.Tenant, c.Gang.Spec.Tenant) }
	return len(e.Windows.Tenants) > 0 && !slices.ContainsFunc(r.Seats, exposed)
}

// HaltByWindow returns how to stop a run for a gang that a window admits. The run saves first unless that takes longer
// than the run time that it would lose, or than any preemptor waits.
func HaltByWindow(r *state.Run, t *state.Tier, now time.Time, policy contract.Policy) Halt {
	hard := Halt{contract.Hard, r.UnsavedTime(now), Grace(t)}
	if !policy.Checkpoints(r.Spec) || r.SaveTime() > min(hard.Wasted, contract.MaxWait) {
		return hard
	}
	return Halt{contract.Graceful, r.SaveTime(), max(Grace(t), min(OptionalStopGrace(r), contract.MaxWait))}
}
