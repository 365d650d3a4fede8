package scheduler

import (
	"errors"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/explain"
	"github.com/gangd/gangd/internal/scheduler/preload"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/stage/reserve"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Engine decides which gangs run. It holds the cluster, the queue and the running gangs, and never allocates a GPU to
// two members. Its decisions depend only on its configuration and on the events and times that it is given. It is not
// safe for concurrent use.
type Engine struct {
	state     *state.Engine
	waits     *explain.Tracker
	preloader *preload.Preloader
}

// New returns an engine without nodes.
func New(c Config) *Engine { return newEngine(c, cluster.New(c.Levels)) }

func newEngine(c Config, nodes *cluster.Cluster) *Engine {
	s := state.New(c, nodes)
	e := &Engine{state: s, waits: &explain.Tracker{Engine: s}, preloader: &preload.Preloader{Engine: s}}
	s.Shapes.WindowKey = func(g Gang) string { return protect.WindowKey(s, g) }
	e.configure()
	return e
}

// Cluster returns the engine's cluster. The caller must not modify it.
func (e *Engine) Cluster() *cluster.Cluster { return e.state.Cluster }

// Counts returns how often plans have failed and searches have reached their limits.
func (e *Engine) Counts() Counts { return e.state.Counts }

// Rules returns the current configuration, which recordings call the rules.
func (e *Engine) Rules() Config { return e.state.Config }

// Apply applies one event at the time now, and returns all decisions that follow from it. An error describes the
// parts of the event that were refused, which changed nothing. The engine's clock never moves backwards.
func (e *Engine) Apply(event Event, now time.Time) ([]Decision, error) {
	refused := e.Ingest(event, now)
	return e.Decide(), refused
}

// Ingest applies an event without deciding. A later call to Decide covers all events ingested since the last decision.
func (e *Engine) Ingest(event Event, now time.Time) error {
	defer e.state.Cache.Invalidate(state.UntilEvent)
	var err error
	if !e.state.Step.Open {
		err = e.advance(now)
	}
	return errors.Join(err, event.apply(e))
}

// advance begins a decision, and updates everything that depends on time alone.
func (e *Engine) advance(now time.Time) error {
	period := e.state.PeriodStart()
	sampled := entitlement.SampledPeriod(e.state)
	if now.After(e.state.Now) || e.state.Now.IsZero() {
		admit.UpdateExpectedStarts(e.state)
		e.state.Now = now
	}
	e.state.Step = state.Step{Open: true, NewPeriod: e.state.PeriodStart().After(period)}
	e.state.Cache.Invalidate(state.UntilEvent)
	order.AccrueWaitTime(e.state, e.state.Ledger.Advance(e.state.Now))
	if elapsed := entitlement.SampledPeriod(e.state).Sub(sampled); elapsed > 0 {
		entitlement.SettleDebts(e.state, elapsed)
	}
	e.sampleDemand()
	if e.state.Windows.Expire(e.state.Now) {
		return e.applyWindows()
	}
	return nil
}

// Decide returns the decisions that follow from the ingested events. It must follow at least one call to Ingest.
func (e *Engine) Decide() []Decision {
	e.state.ResolveShapes()
	e.state.Cluster.RefreshTight()
	reserve.EndTrials(e.state)
	e.state.ExtendOverruns()
	e.state.ExtendGuessedEnds()
	reserve.RenewLoans(e.state)
	admit.PruneDisplaced(e.state.Queue, e.state.Now)
	e.completePlans()
	e.evacuate()
	e.vacateTenantWindows()
	e.state.Cache.Invalidate(state.UntilEvent)

	p := e.runPasses()
	if e.preloader.Run() { // The background loads have changed the cost of using each lane.
		e.state.Cache.Invalidate(state.UntilAllocation)
		p = e.runPasses()
	}
	reserve.Publish(e.state)
	order.UpdateHeads(e.state)
	e.waits.Update(p)
	return e.finish()
}

// runPasses repeats passes over the queue until no further pass is needed or the limit is reached. It returns the last pass.
func (e *Engine) runPasses() *order.Pass {
	p := order.NewPass(e.state, 1)
	for n := 2; (passRunner{p, e}).run(); n++ {
		if p.Last {
			e.state.Counts.CutSearches++
			break
		}
		p = order.NewPass(e.state, n)
	}
	return p
}

// finish ends the current decision step and returns its decisions.
func (e *Engine) finish() []Decision {
	e.state.Step.Open = false
	e.state.Runs.ClearPreempted()
	e.state.Ledger.Prune(e.state.Now)
	return e.state.Step.Decisions
}

// DisableCache turns off memoization and search bounds. Tests use it to verify that the cache changes no decision.
func (e *Engine) DisableCache() { e.state.Cache.Off = true }

// OmitPreloads stops the engine from ordering background loads. It is for callers that cannot report when a load finishes.
func (e *Engine) OmitPreloads() { e.preloader.Omitted = true }

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}
