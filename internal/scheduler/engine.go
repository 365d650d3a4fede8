package scheduler

import (
	"errors"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/explain"
	"github.com/gangd/gangd/internal/scheduler/preload"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/stage/reserve"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Engine decides which gangs run. It is not safe for concurrent use.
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
	e.configure()
	return e
}

// Cluster returns the cluster, for reading.
func (e *Engine) Cluster() *cluster.Cluster { return e.state.Cluster }

// Counts reports the limits that the engine has reached.
func (e *Engine) Counts() Counts { return e.state.Counts }

// Rules returns the configuration in force.
func (e *Engine) Rules() Config { return e.state.Config }

// Apply takes in one event at the time now, and decides until nothing more can be
// decided. An error describes the parts of the event that were refused, which changed
// nothing. Time never moves backwards.
func (e *Engine) Apply(event Event, now time.Time) ([]Decision, error) {
	refused := e.Take(event, now)
	return e.Decide(), refused
}

// Take is Apply without the decision. Decide then decides once on all events taken.
func (e *Engine) Take(event Event, now time.Time) error {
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
		admit.ExpectFirstsInQuotas(e.state)
		e.state.Now = now
	}
	e.state.Step = state.Step{Open: true, NewPeriod: e.state.PeriodStart().After(period)}
	e.state.Cache.Invalidate(state.UntilEvent)
	order.Accrue(e.state, e.state.Ledger.Advance(e.state.Now))
	if elapsed := entitlement.SampledPeriod(e.state).Sub(sampled); elapsed > 0 {
		entitlement.SettleDebts(e.state, elapsed)
	}
	e.sampleDemand()
	if e.state.Windows.Expire(e.state.Now) {
		return e.applyWindows()
	}
	return nil
}

// Decide must follow at least one Take.
func (e *Engine) Decide() []Decision {
	e.state.ResolveShapes()
	e.state.Cluster.Relax()
	e.state.ExtendOverruns()
	e.state.ExtendGuesses()
	reserve.RenewLoans(e.state)
	admit.ForgetDisplaced(e.state.Queue, e.state.Now)
	e.completePlans()
	e.evacuate()
	e.state.Cache.Invalidate(state.UntilEvent)

	p := e.runPasses()
	if e.preloader.Run() { // background loads change what lanes cost
		e.state.Cache.Invalidate(state.UntilAllocation)
		p = e.runPasses()
	}
	reserve.Publish(e.state)
	order.NoteLeaders(e.state)
	e.waits.Update(p)
	return e.finish()
}

// runPasses returns the last pass.
func (e *Engine) runPasses() *order.Pass {
	p := order.NewPass(e.state, 1)
	for n := 2; (driver{p, e}).run(); n++ {
		if p.Last {
			e.state.Counts.CutSearches++
			break
		}
		p = order.NewPass(e.state, n)
	}
	return p
}

// finish ends a decision.
func (e *Engine) finish() []Decision {
	e.state.Step.Open = false
	e.state.Runs.ForgetPreempted()
	e.state.Ledger.Prune(e.state.Now)
	return e.state.Step.Decisions
}

// DisableCache makes the engine slower, and must not change its decisions. Tests use it.
func (e *Engine) DisableCache() { e.state.Cache.Off = true }

// OmitPreloads stops the engine from ordering background loads, for callers that cannot report their end.
func (e *Engine) OmitPreloads() { e.preloader.Omitted = true }

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}
