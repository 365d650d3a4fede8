package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

func (ad *admitter) update(in msg.UpdateRequest) error {
	gangs, err := ad.updatableGangs(in)
	if err != nil {
		return fmt.Errorf("update %s: %w", in.ID, err)
	}
	specs := make([]gang.Spec, len(gangs))
	for i, g := range gangs {
		specs[i], err = ad.updatedSpec(g, in.Update)
		if err != nil {
			return gang.NameRefused(g.Spec().Name, err)
		}
	}
	if err := ad.rates.check(ad.cfg.Policy, specs, ad.step.Now()); err != nil {
		return err
	}
	ad.rates.count(ad.cfg.Policy, specs, ad.step.Now())
	for i, g := range gangs {
		s := &specs[i]
		old := g.Spec()
		if s.Tier != old.Tier || s.MaxRun != old.MaxRun || s.Estimate != old.Estimate || s.LearnedEstimate != old.LearnedEstimate {
			ad.step.Reserve()
			ad.replaceSpec(g, s)
		}
	}
	return nil
}

// updatableGangs returns the gangs to which an update applies. A placed gang cannot change its tier, because it got
// its GPUs under that tier and is charged under it.
func (ad *admitter) updatableGangs(in msg.UpdateRequest) ([]*gangs.Gang, error) {
	all := slices.DeleteFunc(slices.Clone(ad.gangs.Elements(in.ID)), func(g *gangs.Gang) bool { return g.State().Terminal() })
	switch {
	case !ad.step.Deciding():
		return nil, step.ErrReconciling
	case len(all) == 0:
		return nil, gang.ErrTerminal
	}
	all = slices.DeleteFunc(all, func(g *gangs.Gang) bool {
		return g.State().Placed() && in.Update.Tier != "" && in.Update.Tier != g.Tier()
	})
	if len(all) == 0 {
		return nil, fmt.Errorf("the tier can change only while queued: %w", gang.ErrNotWaiting)
	}
	return all, nil
}

// updatedSpec returns a gang's new specification, if policy allows it.
func (ad *admitter) updatedSpec(g *gangs.Gang, u gang.Update) (gang.Spec, error) {
	spec := u.Apply(*g.Spec())
	if !policy.Governs(&spec) || g.SpecLost() {
		return spec, gang.Refuse("gangd manages this gang itself, so it cannot be updated")
	}
	if err := spec.ValidateDemand(); err != nil {
		return spec, gang.Refuse("%v", err)
	}
	if spec.Tier != g.Spec().Tier {
		if _, err := ad.pools.Check(spec); err != nil {
			return spec, err
		}
	}
	// Changing only the estimate does not subject a gang to limits that were set after it was accepted.
	if u.MaxRun != nil || spec.Tier != g.Spec().Tier {
		if err := ad.cfg.Policy.ApplyTier(&spec); err != nil {
			return spec, err
		}
	}
	runTime := time.Duration(g.RunMillis()) * time.Millisecond
	if !g.RunBegan().IsZero() {
		runTime = g.RanFor(ad.step.Now())
	}
	if spec.MaxRun != g.Spec().MaxRun && spec.MaxRun > 0 && spec.MaxRun <= runTime {
		return spec, gang.RefuseField("max_run", "the gang has already run for %s, so %s would end it at once; cancel it instead", runTime.Round(time.Second), spec.MaxRun)
	}
	if spec.MaxRun != g.Spec().MaxRun && ad.checkpoints.SavingAtMaxRun(g) {
		return spec, gang.RefuseField("max_run", "the gang has reached its max_run and is saving its last checkpoint; continue it with gangd rerun -resume")
	}
	return spec, nil
}

// replaceSpec replaces a gang's specification, and updates the limits of its run.
func (ad *admitter) replaceSpec(g *gangs.Gang, spec *gang.Spec) {
	old := g.Spec()
	ad.queue.Respecify(g, spec)
	if ad.gangs.ActiveOfRun(g.Run()) == nil {
		return
	}
	if run := ad.estimator.WithEstimates(spec).ExpectedRun(); run > 0 && run != ad.estimator.WithEstimates(old).ExpectedRun() {
		remaining := max(0, run-ad.engine.ProgressAt(g.ID(), ad.step.Now()))
		ad.engine.SendLater(scheduler.Progress{ID: g.ID(), Attempt: g.Attempt(), Remaining: remaining})
	}
	for _, l := range g.Lanes() {
		if spec.MaxRun != old.MaxRun && l.Connected() && l.Run() == g.Run() && l.Order() == lanes.OrderRun {
			ad.step.AddAction(msg.AdmitLane{To: l.Keeper(), MaxRun: g.KeeperMaxRun()}) // other keepers get the new limit when they reconnect
		}
	}
}
