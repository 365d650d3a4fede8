package scheduler

import (
	"cmp"
	"errors"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// earlierRules corrects the state that a Follower's engine derives differently from the recorded
// revision: estimates, usage, credit and protection. Revision 2 added slices, deadlines and scaled protection.
type earlierRules struct {
	e        *Engine
	revision int
	// setbacks counts a gang's consecutive attempts that were preempted without progress.
	setbacks map[gang.ID]int
}

// earlierLease is what revision 3 recorded of a run that backfilled on reserved GPUs.
type earlierLease struct {
	Holders []gang.ID `json:"holders,omitempty"`
	Until   time.Time `json:"until,omitzero"`
	Overdue int       `json:"overdue,omitempty"`
}

// The constants of revision 2.
const (
	earlierEstimate  = 10 * time.Minute
	earlierCreditCap = 10 * time.Minute
	earlierSetback   = 15 * time.Second
)

func newEarlierRules(e *Engine, revision int, s Snapshot) earlierRules {
	old := earlierRules{e, revision, make(map[gang.ID]int)}
	if revision >= 3 {
		return old
	}
	for _, state := range s.Runs {
		if r := e.state.Runs.ByID[state.ID]; r != nil && state.Newest {
			old.setbacks[r.ID] = state.Setbacks
			old.amendSpec(r, state.Owed)
		}
	}
	for _, w := range s.Waiting {
		old.setbacks[w.Gang.ID] = w.Setbacks
	}
	return old
}

// advance passes time. Tenants had no debt, and a tier's credit was capped, and spent only by starts.
func (old earlierRules) advance(now time.Time) error {
	if old.revision >= 3 {
		return old.e.Take(Tick{}, now)
	}
	e, before := old.e, make([]float64, len(old.e.state.Tiers))
	for i, t := range e.state.Tiers {
		before[i] = t.Credit
	}
	sampled := entitlement.SampledPeriod(e.state)
	err := e.Take(Tick{}, now)
	if entitlement.SampledPeriod(e.state).After(sampled) {
		for _, tenant := range e.state.Ledger.Accounts() {
			tenant.SetDebt(fairshare.Debt{})
		}
	}
	for i, t := range e.state.Tiers {
		limit := t.MinShare * float64(e.state.Capacity()) * earlierCreditCap.Seconds()
		if w := order.Saver(entitlement.Of(e.state), t); w != nil {
			limit = max(limit, old.creditCost(w))
		}
		t.Credit = max(before[i], min(t.Credit, limit))
	}
	return err
}

func (old earlierRules) take(event Event) (err error) {
	e := old.e
	if all, is := event.(Together); is {
		for _, one := range all {
			err = errors.Join(err, old.take(one))
		}
		return err
	}
	if err := e.Take(event, e.state.Now); err != nil || old.revision >= 3 {
		return err
	}
	switch ev := event.(type) {
	case Submit:
		w := e.state.Queue.ByID[ev.Gang.ID]
		if r := cmp.Or(e.state.Runs.ByID[w.ID], e.state.Runs.Preempted[w.ID]); w.Lost > 0 && (r == nil || w.Done <= r.Done) {
			old.setbacks[w.ID]++
		} else {
			delete(old.setbacks, w.ID)
		}
		w.Lost, w.Losses, w.Estimate = 0, 0, old.estimate(w.Spec, w.Done)
	case Adopt:
		if r := e.state.Runs.ByID[ev.Gang.ID]; r != nil && r.Attempt == ev.Gang.Attempt {
			r.Slice = 0
			old.amend(r, ev.Owed)
		}
	}
	return nil
}

// estimate ignores max_run and age.
func (earlierRules) estimate(s *gang.Spec, done time.Duration) time.Duration {
	return contract.Outlasting(cmp.Or(s.Estimate, earlierEstimate), done)
}

func (old earlierRules) creditCost(w *state.Pending) float64 {
	work := w.Estimate - w.Done
	if old.revision >= 2 && old.e.state.Config.Policy.Checkpoints(w.Spec) {
		work = min(work, entitlement.Slice(w))
	}
	return float64(w.Spec.GPUs) * work.Seconds()
}

// grant charges a start's credit, and returns its slice. Neither is recorded, so a gang
// that could pass higher tiers is assumed to have done so.
func (old earlierRules) grant(w *state.Pending, d Start) (slice time.Duration) {
	en, t := entitlement.Of(old.e.state), w.Tier
	switch {
	case !en.Behind(t), float64(d.GPUs) <= en.Shortfall(t), w.Tenant.Covers(d.GPUs), w.Tenant.Top().Covers(d.GPUs):
	case t.MinShare == 0:
		slice = en.Grant(w, d.GPUs, en.Passes(w))
	case d.Owed:
		t.Credit = max(0, t.Credit-old.creditCost(w))
	case old.revision >= 2 && old.e.state.Config.Policy.Checkpoints(w.Spec) && t.Credit >= old.creditCost(w):
		t.Credit, slice = t.Credit-old.creditCost(w), entitlement.Slice(w)
	}
	return slice
}

// amend corrects a new run.
func (old earlierRules) amend(r *state.Run, owed bool) {
	if old.revision >= 3 {
		return
	}
	old.amendSpec(r, owed)
	r.Estimate = old.estimate(r.Spec, r.Done)
	old.e.state.Runs.Reestimate(r, old.e.state.Now)
	for _, s := range r.Seats {
		if s != nil {
			s.SetSurcharge(0) // shares counted only GPUs
		}
	}
}

// amendSpec hides a run's max_run, and pins it if it is owed, which used to last until its end.
func (earlierRules) amendSpec(r *state.Run, owed bool) {
	r.Tier.RemoveRun(r)
	r.Spec = new(*r.Spec)
	r.Spec.MaxRun, r.Spec.Pinned = 0, r.Spec.Pinned || owed
	protect.Protect(r)
	r.Tier.AddRun(r)
}

// finish corrects what only queries depend on.
func (old earlierRules) finish() {
	for _, r := range old.e.state.Runs.ByEnd {
		if n := old.setbacks[r.ID]; old.revision < 2 { // protection had a fixed length, and counted from the start
			r.Ready, r.Slice = r.Began, 0
		} else if n > 0 && r.Tier.ScaledProtection { // each setback doubled it
			for r.Slice = max(time.Duration(r.Protection.Until-r.Ready.UnixNano()), earlierSetback); n > 0 && r.Slice < contract.MaxEstimate/2; n-- {
				r.Slice *= 2
			}
		}
		protect.Reprotect(r)
	}
	if old.revision < 2 {
		for _, t := range old.e.state.Tiers {
			for _, l := range t.Lines {
				l.Deadlines = nil
			}
		}
	}
}
