package scheduler

import (
	"errors"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// Engine holds the cluster, the queue and the running gangs.
type Engine struct {
	cfg Config
	// capped is set if any tenant or organization has a quota.
	capped bool
	now    time.Time

	cluster  *cluster.Cluster
	placer   *placement.Placer
	calendar *reservation.Calendar
	selector *preemption.Selector
	ledger   *fairshare.Ledger
	pools    *warmpool.Planner

	tiers   []*tier // by priority, highest first
	models  *modelTable
	shapes  *shapeTable
	queue   *pendingQueue
	runs    *runTable
	plans   *planTable
	holds   quotaHolds
	windows *maintenance
	waits   *waitTracker
	cache   *cache

	preloader *preloader

	step step

	// Counts reports the limits that the engine has reached.
	Counts Counts
}

// step is the state of the decision in progress.
type step struct {
	open      bool
	decisions []Decision
	started   []*run
	// gainedCapacity and lostCapacity are set if the events added or removed usable GPUs.
	gainedCapacity, lostCapacity bool
	reconfigured                 bool
	// newPeriod is set in the first decision of a review period.
	newPeriod bool
	// evacuate is set if an event has marked a node that its gangs must leave.
	evacuate bool
	// overran is set if a run outlasted its estimate. If all such runs were backfilled,
	// backfilledAt is the earliest of their starts.
	overran      bool
	backfilledAt time.Time
}

// Counts reports the limits that an engine has reached.
type Counts struct {
	// BrokenPlans counts preemptions whose GPUs were lost before the preemptor started.
	BrokenPlans uint64 `json:"broken_plans,omitempty"`
	// CutSearches counts searches that a limit ended.
	CutSearches uint64 `json:"cut_searches,omitempty"`
}

// Errors for events that name an unknown object, or repeat a known one.
var (
	ErrUnknown = errors.New("the engine does not know it")
	ErrPresent = errors.New("the engine has it already")
)

// New returns an engine without nodes.
func New(c Config) *Engine { return newEngine(c, cluster.New(c.Levels)) }

func newEngine(c Config, nodes *cluster.Cluster) *Engine {
	e := &Engine{cfg: c, cluster: nodes, ledger: fairshare.NewLedger(c.Organizations, c.Tenants, c.HalfLife), plans: &planTable{}}
	e.holds.cfg = &e.cfg
	e.placer = placement.New(nodes, placement.Options{LaneOpening: c.Opening, FirstFit: c.Policy.NoTopology})
	e.calendar = reservation.NewCalendar(nodes, e.placer)
	e.selector = preemption.NewSelector(nodes, e.placer, e.calendar)
	e.pools = warmpool.NewPlanner(nodes)
	e.models = newModelTable(c)
	e.shapes = newShapeTable(feasibility{cluster: nodes, placer: e.placer}, e.models)
	e.shapes.require = e.shapes.resolveDefault(c)
	e.queue = newPendingQueue(e.shapes)
	e.runs = newRunTable(nodes, e.calendar, e.shapes)
	e.windows = newMaintenance(nodes, e.calendar)
	e.waits = &waitTracker{e: e}
	e.preloader = &preloader{e: e}
	e.cache = newCache(e)
	e.ledger.SetCapacity(e.capacity())
	e.configure()
	return e
}

// Cluster returns the cluster, for reading.
func (e *Engine) Cluster() *cluster.Cluster { return e.cluster }

// Rules returns the configuration in force.
func (e *Engine) Rules() Config { return e.cfg }

// Apply takes in one event at the time now, and decides until nothing more can be
// decided. An error describes the parts of the event that were refused, which changed
// nothing. Time never moves backwards.
func (e *Engine) Apply(event Event, now time.Time) ([]Decision, error) {
	refused := e.Take(event, now)
	return e.Decide(), refused
}

// Take is Apply without the decision. Decide then decides once on all events taken.
func (e *Engine) Take(event Event, now time.Time) error {
	defer e.cache.eventApplied()
	var err error
	if !e.step.open {
		err = e.advance(now)
	}
	return errors.Join(err, event.apply(e))
}

// advance begins a decision, and updates everything that depends on time alone.
func (e *Engine) advance(now time.Time) error {
	period, sampled := e.periodStart(), e.sampledPeriod()
	if now.After(e.now) || e.now.IsZero() {
		e.expectFirstsInQuotas()
		e.now = now
	}
	e.step = step{open: true, newPeriod: e.periodStart().After(period)}
	e.cache.eventApplied()
	e.accrue(e.ledger.Advance(e.now))
	if elapsed := e.sampledPeriod().Sub(sampled); elapsed > 0 {
		e.settleDebts(elapsed)
	}
	e.sampleDemand()
	if e.windows.expire(e.now) {
		return e.applyWindows()
	}
	return nil
}

// Decide must follow at least one Take.
func (e *Engine) Decide() []Decision {
	e.resolveShapes()
	e.cluster.Relax()
	e.extendOverruns()
	e.extendGuesses()
	e.renewLoans()
	e.queue.forgetDisplaced(e.now)
	e.completePlans()
	e.evacuate()
	e.cache.eventApplied()

	p := e.runPasses()
	if e.preloader.run() { // background loads change what lanes cost
		e.cache.allocationChanged()
		p = e.runPasses()
	}
	e.publishReservations()
	e.noteLeaders()
	e.waits.update(p)
	return e.finish()
}

// runPasses returns the last pass.
func (e *Engine) runPasses() *pass {
	p := newPass(e, 1)
	for n := 2; p.run(); n++ {
		if p.last {
			e.Counts.CutSearches++
			break
		}
		p = newPass(e, n)
	}
	return p
}

// finish ends a decision.
func (e *Engine) finish() []Decision {
	e.step.open = false
	e.runs.forgetPreempted()
	e.ledger.Prune(e.now)
	return e.step.decisions
}

func (e *Engine) emit(d Decision) { e.step.decisions = append(e.step.decisions, d) }

// capacity counts the usable GPUs.
func (e *Engine) capacity() int { return e.cluster.GPUs(cluster.Usable) }

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}
