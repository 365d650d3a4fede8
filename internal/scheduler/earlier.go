package scheduler

import (
	"cmp"
	"errors"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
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
		if r := e.runs.byID[state.ID]; r != nil && state.Newest {
			old.setbacks[r.id] = state.Setbacks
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
	e, before := old.e, make([]float64, len(old.e.tiers))
	for i, t := range e.tiers {
		before[i] = t.credit
	}
	sampled := e.sampledPeriod()
	err := e.Take(Tick{}, now)
	if e.sampledPeriod().After(sampled) {
		for _, tenant := range e.ledger.Accounts() {
			tenant.SetDebt(fairshare.Debt{})
		}
	}
	for i, t := range e.tiers {
		limit := t.MinShare * float64(e.capacity()) * earlierCreditCap.Seconds()
		if w := e.entitlements().saver(t); w != nil {
			limit = max(limit, old.creditCost(w))
		}
		t.credit = max(before[i], min(t.credit, limit))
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
	if err := e.Take(event, e.now); err != nil || old.revision >= 3 {
		return err
	}
	switch ev := event.(type) {
	case Submit:
		w := e.queue.byID[ev.Gang.ID]
		if r := cmp.Or(e.runs.byID[w.ID], e.runs.preempted[w.ID]); w.Lost > 0 && (r == nil || w.Done <= r.done) {
			old.setbacks[w.ID]++
		} else {
			delete(old.setbacks, w.ID)
		}
		w.Lost, w.Losses, w.estimate = 0, 0, old.estimate(w.Spec, w.Done)
	case Adopt:
		if r := e.runs.byID[ev.Gang.ID]; r != nil && r.attempt == ev.Gang.Attempt {
			r.slice = 0
			old.amend(r, ev.Owed)
		}
	}
	return nil
}

// estimate ignores max_run and age.
func (earlierRules) estimate(s *gang.Spec, done time.Duration) time.Duration {
	return outlasting(cmp.Or(s.Estimate, earlierEstimate), done)
}

func (old earlierRules) creditCost(w *pending) float64 {
	work := w.estimate - w.Done
	if old.revision >= 2 && old.e.cfg.Policy.checkpoints(w.Spec) {
		work = min(work, w.slice())
	}
	return float64(w.Spec.GPUs) * work.Seconds()
}

// grant charges a start's credit, and returns its slice. Neither is recorded, so a gang
// that could pass higher tiers is assumed to have done so.
func (old earlierRules) grant(w *pending, d Start) (slice time.Duration) {
	en, t := old.e.entitlements(), w.tier
	switch {
	case !en.behind(t), float64(d.GPUs) <= en.shortfall(t), w.tenant.Covers(d.GPUs), w.tenant.Top().Covers(d.GPUs):
	case t.MinShare == 0:
		slice = en.grant(w, d.GPUs, en.passes(w))
	case d.Owed:
		t.credit = max(0, t.credit-old.creditCost(w))
	case old.revision >= 2 && old.e.cfg.Policy.checkpoints(w.Spec) && t.credit >= old.creditCost(w):
		t.credit, slice = t.credit-old.creditCost(w), w.slice()
	}
	return slice
}

// amend corrects a new run.
func (old earlierRules) amend(r *run, owed bool) {
	if old.revision >= 3 {
		return
	}
	old.amendSpec(r, owed)
	r.estimate = old.estimate(r.spec, r.done)
	old.e.runs.reestimate(r, old.e.now)
	for _, s := range r.seats {
		if s != nil {
			s.setSurcharge(0) // shares counted only GPUs
		}
	}
}

// amendSpec hides a run's max_run, and pins it if it is owed, which used to last until its end.
func (earlierRules) amendSpec(r *run, owed bool) {
	r.tier.removeRun(r)
	r.spec = new(*r.spec)
	r.spec.MaxRun, r.spec.Pinned = 0, r.spec.Pinned || owed
	r.tier.addRun(r)
}

// finish corrects what only queries depend on.
func (old earlierRules) finish() {
	for _, r := range old.e.runs.byEnd {
		if n := old.setbacks[r.id]; old.revision < 2 { // protection had a fixed length, and counted from the start
			r.ready, r.slice = r.began, 0
		} else if n > 0 && r.tier.ScaledProtection { // each setback doubled it
			for r.slice = max(time.Duration(r.protection.until-r.ready.UnixNano()), earlierSetback); n > 0 && r.slice < maxEstimate/2; n-- {
				r.slice *= 2
			}
		}
		r.reprotect()
	}
	if old.revision < 2 {
		for _, t := range old.e.tiers {
			for _, l := range t.lines {
				l.deadlines = nil
			}
		}
	}
}
