package scheduler

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/state"
)

func (Tick) apply(*Engine) error { return nil }

func (ev Together) apply(e *Engine) error {
	var refused []error
	for _, event := range ev {
		refused = append(refused, event.apply(e))
	}
	return errors.Join(refused...)
}

func (ev NodeSet) apply(e *Engine) error {
	old := e.state.Cluster.Node(ev.Node.ID)
	gpus := 0
	before := cluster.Resources{}
	if old != nil {
		gpus = old.Usable().Count()
		before = old.Remaining(cluster.Usable)
	}
	if err := e.state.Cluster.Set(e.state.Windows.Overlay(ev.Node, e.state.Now)); err != nil {
		return err
	}
	n := e.state.Cluster.Node(ev.Node.ID)
	e.state.Calendar.SetNode(n)
	e.state.Windows.Schedule(n, e.state.Now)
	after := n.Remaining(cluster.Usable)
	e.handleNodesChange(n.Usable().Count() < gpus || old != nil && (after.CPUMHz < before.CPUMHz || after.MemoryMiB < before.MemoryMiB))
	e.state.Step.Evacuate = e.state.Step.Evacuate || state.MustLeave(n)
	return nil
}

func (ev NodeGone) apply(e *Engine) error {
	n := e.state.Cluster.Node(ev.ID)
	if err := e.state.Cluster.Remove(ev.ID); err != nil {
		return err
	}
	e.state.Calendar.RemoveNode(n)
	e.state.Windows.RemoveNode(ev.ID)
	e.handleNodesChange(true)
	return nil
}

// handleNodesChange updates derived state after a change to the usable nodes. lost is set if the change may have
// removed capacity.
func (e *Engine) handleNodesChange(lost bool) {
	e.state.Ledger.SetCapacity(e.state.Capacity())
	e.applyDefaultRequire()
	e.state.Cache.Invalidate(state.UntilNodes)
	e.state.Step.GainedCapacity = true
	e.state.Step.LostCapacity = e.state.Step.LostCapacity || lost
}

func (ev Warm) apply(e *Engine) error {
	n := e.state.Cluster.Node(ev.Place.Node)
	if n == nil {
		return fmt.Errorf("note what is warm on node %s: %w", ev.Place.Node, ErrUnknown)
	}
	n.SetWarm(e.state.Models.LaneKey(ev.Model), cluster.MaskOf(ev.Place.GPUs), e.state.Now.UnixNano())
	return nil
}

func (ev Submit) apply(e *Engine) error {
	g := ev.Gang
	if r := e.state.Runs.ByID[g.ID]; e.state.Queue.ByID[g.ID] != nil || r != nil && r.Attempt >= g.Attempt {
		return fmt.Errorf("queue gang %s for attempt %d: %w", g.ID, g.Attempt, ErrPresent)
	}
	t := e.state.EnsureTier(g)
	if t == nil {
		return shape.UnknownTier(g.Spec.Tier, e.state.Config.Tiers)
	}
	if !g.Accepted {
		if err := e.CheckTenants(e.state.Now, g.Spec.Tenant); err != nil {
			return err
		}
	}
	if g.Submitted.IsZero() || g.Attempt > 1 {
		g.Submitted = e.state.Now
	}
	pending, err := admit.Check(e.state.Queue, g, t, e.state.Ledger.Account(g.Spec.Tenant))
	if err != nil {
		return err
	}
	if last := e.state.Runs.LastAttempt(g.ID); last != nil {
		e.inherit(pending, last)
		e.state.Queue.RefreshShape(pending)
	}
	pending.Arrived = e.state.Now
	e.state.Queue.Add(pending)
	e.preloader.Restart()
	return nil
}

func (ev Withdraw) apply(e *Engine) error {
	pending := e.state.Queue.ByID[ev.ID]
	if pending == nil {
		return fmt.Errorf("withdraw gang %s: %w", ev.ID, ErrUnknown)
	}
	if pending.Plan != nil {
		e.callOff(pending.Plan)
	}
	e.state.Queue.Remove(pending)
	return nil
}

func (ev Hold) apply(e *Engine) error {
	pending := e.state.Queue.ByID[ev.ID]
	if pending == nil {
		return fmt.Errorf("hold or release gang %s: %w", ev.ID, ErrUnknown)
	}
	if ev.Held && pending.Plan != nil {
		e.callOff(pending.Plan)
	}
	pending.Tier.Remove(pending)
	pending.Held = ev.Held
	pending.Arrived = e.state.Now
	pending.ResetPosition()
	pending.Tier.Insert(pending)
	return nil
}

func (ev Reorder) apply(e *Engine) error {
	moved := make([]*state.Pending, len(ev))
	var oldSeqs, newSeqs []uint64
	for i, p := range ev {
		pending := e.state.Queue.ByID[p.ID]
		if pending == nil {
			return fmt.Errorf("reorder gang %s: %w", p.ID, ErrUnknown)
		}
		moved[i] = pending
		if pending.Tier != moved[0].Tier || pending.Tenant != moved[0].Tenant {
			return fmt.Errorf("reorder gang %s with gang %s: they are not of one tenant and tier", p.ID, ev[0].ID)
		}
		oldSeqs = append(oldSeqs, pending.Seq)
		newSeqs = append(newSeqs, p.Seq)
	}
	slices.Sort(oldSeqs)
	slices.Sort(newSeqs)
	if !slices.Equal(oldSeqs, newSeqs) || len(slices.Compact(oldSeqs)) != len(newSeqs) {
		return fmt.Errorf("reorder gang %s and %d others: they may only exchange the places that they have", ev[0].ID, len(ev)-1)
	}
	for _, pending := range moved {
		pending.ResetPosition()
		pending.Tier.Remove(pending)
	}
	for i, pending := range moved {
		pending.Seq = ev[i].Seq
		pending.Tier.Insert(pending)
	}
	return nil
}

func (ev Release) apply(e *Engine) error {
	if !e.state.Runs.Release(ev.Seat, e.state.Now) {
		return fmt.Errorf("release member %d of gang %s, attempt %d: %w", ev.Seat.Member, ev.Seat.ID, ev.Seat.Attempt, ErrUnknown)
	}
	e.state.Step.GainedCapacity = true
	return nil
}

func (ev Saved) apply(e *Engine) error {
	r, err := e.state.Runs.Attempt(ev.ID, ev.Attempt, "a checkpoint")
	if err == nil {
		if r.UnsavedAfter > 0 && ev.Done > r.Saved {
			r.UnsavedAfter = min(r.UnsavedAfter, (r.TimeRunning(e.state.Now)+protect.MinRun(&e.state.Config, r.MoveCost()))/2)
		}
		r.Saved = max(r.Saved, ev.Done)
		r.ReportsSaves = true
		r.SaveCost = cmp.Or(ev.Cost, r.SaveCost)
		r.UploadTime = cmp.Or(ev.Upload, r.UploadTime)
		if r.Saved > r.Done {
			r.Lost = 0
		}
		protect.UpdateProtection(r)
	}
	return err
}

func (ev Began) apply(e *Engine) error {
	r, err := e.state.Runs.Attempt(ev.ID, ev.Attempt, "the start")
	if err != nil {
		return err
	}
	if r.Loan.Lender != "" { // A slow start does not shorten the loan.
		r.Loan.Due = r.Loan.Due.Add(max(0, e.state.Now.Sub(r.Ready)))
	}
	r.Ready = e.state.Now
	r.Unconfirmed = false
	protect.UpdateProtection(r)
	e.preloader.Restart()
	if before := r.End; r.Stop == nil {
		e.state.Runs.Reestimate(r, e.state.Now)
		if r.End.After(before) {
			e.state.Step.RecordOverrun(r)
		}
	}
	return nil
}

func (ev Ending) apply(e *Engine) error {
	r, err := e.state.Runs.Attempt(ev.ID, ev.Attempt, "the end")
	if err == nil && r.Stop == nil {
		r.Stop = &Stop{ID: r.ID, Attempt: r.Attempt, Mode: Hard}
		e.state.Runs.Reestimate(r, e.state.Now)
	}
	return err
}

func (ev Past) apply(e *Engine) error {
	if e.state.Config.HalfLife > 0 { // Without a half-life, past usage would never decay.
		e.state.Ledger.Account(ev.Tenant).SetPast(ev.GPUs)
	}
	return nil
}

func (ev Unsaved) apply(e *Engine) error {
	r, err := e.state.Runs.Attempt(ev.ID, ev.Attempt, "a failed save")
	if err != nil || r.Stop == nil || !r.Stop.Optional {
		return err
	}
	r.UnsavedAfter = r.TimeRunning(e.state.Now)
	if r.Plan != nil {
		if pending := e.state.Queue.ByID[r.Plan.Owner]; pending != nil {
			pending.ReviewedAt = time.Time{}
		}
		e.callOff(r.Plan)
	}
	if r.Stop != nil {
		e.resume(r)
	}
	return nil
}

func (ev Progress) apply(e *Engine) error {
	r, err := e.state.Runs.Attempt(ev.ID, ev.Attempt, "the progress")
	if err != nil || r.Stop != nil {
		return err
	}
	before := r.End
	r.EstimateFromProgress = true
	r.Estimate = r.CompletedRunTime(e.state.Now) + time.Duration(min(float64(ev.Remaining)*r.Rate, float64(gang.MaxDuration)))
	e.state.Runs.Reestimate(r, e.state.Now)
	if r.End.After(before) {
		e.state.Step.RecordOverrun(r)
	}
	return nil
}

func (ev Parked) apply(e *Engine) error {
	n := e.state.Cluster.Node(ev.Place.Node)
	gpus := cluster.MaskOf(ev.Place.GPUs)
	switch {
	case n == nil:
		return fmt.Errorf("note what is parked on node %s: %w", ev.Place.Node, ErrUnknown)
	case ev.Slots < 0:
		return fmt.Errorf("note what is parked on node %s: invalid number of slots %d", ev.Place.Node, ev.Slots)
	case n.Lane(gpus) == nil:
		return nil
	}
	ram := &cluster.RAM{NoPreload: ev.NoPreload}
	lane := *n.Lane(gpus)
	old := cmp.Or(lane.RAM, &cluster.RAM{})
	lane.RAM = ram
	// A report may predate a model switch, and may therefore list the lane's active model as parked.
	fits := func(key string) bool {
		return lane.CanSwitchTo(key, gpus) && !ram.Has(key) && len(ram.Parked) < gang.MaxParkedModels
	}
	for _, m := range ev.Models {
		if key := e.state.Models.LaneKey(m); fits(key) {
			ram.Parked = append(ram.Parked, key)
		}
	}
	if key := e.state.Models.LaneKey(ev.Loading); fits(key) {
		ram.Loading = key
		ram.LoadedBy = old.LoadedBy
		if key != old.Loading {
			ram.LoadedBy = e.state.Now.Add(e.state.Models.Load(gang.LoadKeyOfLaneKey(key))).UnixNano()
		}
	}
	ram.Slots = max(min(ev.Slots, gang.MaxParkedModels), len(ram.Parked)+btoi(ram.Loading != ""))
	if !ram.Has(old.Loading) {
		ram.RetryAt = old.RetryAt
	}
	n.SetRAM(gpus, ram)
	e.preloader.Restart()
	return nil
}

func (ev ModelLoad) apply(e *Engine) error {
	return e.setMeasuredTime(e.state.Models.Learned, "load", ev.Model, ev.Load)
}

func (ev ModelWake) apply(e *Engine) error {
	return e.setMeasuredTime(e.state.Models.LearnedWakes, "wake", ev.Model, ev.Wake)
}

func (e *Engine) setMeasuredTime(learned map[string]time.Duration, kind, model string, d time.Duration) error {
	switch {
	case model == "" || d < 0:
		return fmt.Errorf("invalid %s time %s for model %q", kind, d, model)
	case d == 0:
		delete(learned, model)
	case learned[model] == 0 && len(learned) >= MaxLearnedLoads:
		return fmt.Errorf("set %s time of model %q: limit of %d models reached", kind, model, MaxLearnedLoads)
	default:
		learned[model] = d
	}
	e.refreshModelTimes()
	return nil
}
