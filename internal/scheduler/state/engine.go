package state

import (
	"errors"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// Engine is the state of one scheduler: the cluster, the queue and the running gangs. Outside a trial, the GPUs that
// are allocated in Cluster are exactly those of the seats in Runs.
type Engine struct {
	Config contract.Config
	// HasQuotas is set if any tenant or organization has a max_gpus.
	HasQuotas bool
	Now       time.Time

	Cluster  *cluster.Cluster
	Placer   *placement.Placer
	Calendar *reservation.Calendar
	Selector *preemption.Selector
	Ledger   *fairshare.Ledger
	Pools    *warmpool.Planner

	Tiers      []*Tier // sorted by priority, highest first
	Models     *shape.Models
	Shapes     *shape.Table
	Queue      *Queue
	Runs       *RunTable
	Plans      *PlanTable
	QuotaHolds quotaHolds
	Windows    *Maintenance
	Cache      cache

	Step Step

	// Counts holds the counters of failed plans and truncated searches.
	Counts Counts
}

// New returns the state of an engine with the given nodes, and no gangs or tiers.
func New(c contract.Config, nodes *cluster.Cluster) *Engine {
	e := &Engine{Config: c, Cluster: nodes, Ledger: fairshare.NewLedger(c.Organizations, c.Tenants, c.HalfLife), Plans: &PlanTable{}}
	e.QuotaHolds.Config = &e.Config
	e.Placer = placement.New(nodes, placement.Options{LaneOpening: c.Opening, FirstFit: c.Policy.NoTopology})
	e.Calendar = reservation.NewCalendar(nodes, e.Placer)
	e.Selector = preemption.NewSelector(nodes, e.Placer, e.Calendar)
	e.Pools = warmpool.NewPlanner(nodes)
	e.Models = shape.NewModels(c)
	e.Shapes = shape.NewTable(shape.Feasibility{Cluster: nodes, Placer: e.Placer}, e.Models)
	e.Shapes.Require = e.Shapes.ResolveDefault(c)
	e.Queue = newQueue(e.Shapes)
	e.Runs = newRunTable(nodes, e.Calendar, e.Shapes)
	e.Windows = newMaintenance(nodes, e.Calendar)
	e.Ledger.SetCapacity(e.Capacity())
	return e
}

// Step is the state of the decision in progress. Open is set from the first event of a decision until Decide returns.
type Step struct {
	Open      bool
	Decisions []contract.Decision
	Started   []*Run
	// GainedCapacity and LostCapacity are set if the events added or removed usable GPUs.
	GainedCapacity, LostCapacity bool
	Reconfigured                 bool
	// NewPeriod is set in the first decision of a review period.
	NewPeriod bool
	// Evacuate is set if an event has marked a node that its gangs must leave.
	Evacuate bool
	// Overran is set if a run outlasted its estimate. If all such runs were backfilled,
	// BackfilledAt is the earliest of their starts.
	Overran      bool
	BackfilledAt time.Time
}

// RecordOverrun records that a run has outlasted its estimate.
func (s *Step) RecordOverrun(r *Run) {
	var at time.Time
	if r.Backfilled {
		at = r.Began
	}
	if !s.Overran || at.Before(s.BackfilledAt) {
		s.BackfilledAt = at
	}
	s.Overran = true
}

// Counts holds an engine's counters of failed plans and truncated searches.
type Counts struct {
	// BrokenPlans counts preemptions whose GPUs were lost before the preemptor started.
	BrokenPlans uint64 `json:"broken_plans,omitempty"`
	// CutSearches counts searches that were cut short by a limit.
	CutSearches uint64 `json:"cut_searches,omitempty"`
}

// Errors for events that name an unknown object or add an object that already exists.
var (
	ErrUnknown = errors.New("the engine does not know it")
	ErrPresent = errors.New("the engine has it already")
)

// Emit adds to the decisions of the current step.
func (e *Engine) Emit(d contract.Decision) { e.Step.Decisions = append(e.Step.Decisions, d) }

// Capacity counts the usable GPUs.
func (e *Engine) Capacity() int { return e.Cluster.GPUs(cluster.Usable) }

// PeriodStart returns when the current review period began.
func (e *Engine) PeriodStart() time.Time { return e.Now.Truncate(e.Config.ReviewPeriod()) }

// TimeAt converts Unix nanoseconds to the zone of the engine's clock.
func (e *Engine) TimeAt(nanos int64) time.Time { return time.Unix(0, nanos).In(e.Now.Location()) }
