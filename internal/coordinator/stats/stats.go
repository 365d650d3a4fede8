// Package stats measures goodput, queue times and warm starts during one term. It reports lost work and the
// number of GPUs to the ledger too, so that usage reports agree with the metrics.
package stats

import (
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/goodput"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// maxSamples is how many recent samples of each kind are kept for each tier.
const maxSamples = 256

// Stats measures goodput, warm starts and time to first step during one term.
type Stats struct {
	step   *step.Step
	engine *feed.Engine
	gangs  *gangs.Index
	lanes  *lanes.Pool

	meter goodput.Meter
	// total is the sum of byLane.
	total  gpuUse
	byLane map[gang.LaneID]gpuUse
	// waitMillis, warmStarts and firstSteps hold the last maxSamples values of each tier.
	waitMillis map[string][]int64
	warmStarts map[string][]bool
	firstSteps map[string][]time.Duration
}

// New returns empty statistics.
func New(s *step.Step, engine *feed.Engine, allGangs *gangs.Index, allLanes *lanes.Pool) *Stats {
	return &Stats{
		step: s, engine: engine, gangs: allGangs, lanes: allLanes, waitMillis: make(map[string][]int64), warmStarts: make(map[string][]bool),
		firstSteps: make(map[string][]time.Duration), byLane: make(map[gang.LaneID]gpuUse),
	}
}

func appendRecent[T any](recent []T, value T) []T {
	return append(recent[max(0, len(recent)+1-maxSamples):], value)
}

// RecordLaunch records a gang's queue time, and whether its start is warm.
func (s *Stats) RecordLaunch(g *gangs.Gang) {
	if g.Attempt() == 1 {
		s.waitMillis[g.Tier()] = appendRecent(s.waitMillis[g.Tier()], max(0, gang.Millis(s.step.Now())-g.EligibleSince()))
	}
	if g.Spec().Warmup {
		return
	}
	warm := !slices.ContainsFunc(g.Lanes(), func(l *lanes.Lane) bool { return l.Stage() < lanes.Admitted || l.SwitchingModel() })
	s.warmStarts[g.Tier()] = appendRecent(s.warmStarts[g.Tier()], warm)
	s.step.AddAction(msg.StartMeasured{Workload: g.Workload(), Warm: warm, Waited: g.QueuedFor(s.step.Now())})
}

// RecordFirstStep records a gang's time to its first step.
func (s *Stats) RecordFirstStep(g *gangs.Gang) {
	took := max(0, s.step.Now().Sub(time.UnixMilli(g.EligibleSince())))
	s.firstSteps[g.Tier()] = appendRecent(s.firstSteps[g.Tier()], took)
	s.step.AddAction(msg.FirstStepMeasured{Workload: g.Workload(), Took: took})
}

// RecordLosses counts the ended attempt's work since its last checkpoint as lost, in the metrics and in the ledger.
// Call it just before the gang is requeued or fails.
func (s *Stats) RecordLosses(g *gangs.Gang) {
	losses := g.Losses()
	if len(losses) == 0 {
		return
	}
	s.lanes.RecordLosses(g, losses)
	for _, loss := range losses {
		lost := time.Duration(loss.Until-loss.From) * time.Millisecond
		s.meter.RecordLostTime(loss.GPUs, lost)
		s.step.AddAction(msg.LossMeasured{Workload: g.Workload(), GPUSeconds: float64(loss.GPUs) * lost.Seconds()})
	}
}

type gpuUse struct{ overhead, running int }

// Recount updates the use of a lane's GPUs, after the lane or its gang has changed.
func (s *Stats) Recount(id gang.LaneID) {
	before := s.byLane[id]
	if l := s.lanes.Get(id); l == nil || l.Gang() == "" || l.Freed() {
		delete(s.byLane, id)
	} else if g := s.gangs.Get(l.Gang()); g != nil && g.Working(l) {
		s.byLane[id] = gpuUse{running: len(l.GPUs())}
	} else {
		s.byLane[id] = gpuUse{overhead: len(l.GPUs())}
	}
	s.total.overhead += s.byLane[id].overhead - before.overhead
	s.total.running += s.byLane[id].running - before.running
}

// Sample counts GPUs by their current use, for the metrics and for the ledger.
func (s *Stats) Sample() {
	if !s.step.Deciding() {
		return
	}
	var installed, idle int
	for _, model := range s.engine.Cluster().Models() {
		installed += s.engine.Cluster().Root().GPUs(cluster.Total, model)
		idle += s.engine.Cluster().Root().GPUs(cluster.Free, model)
	}
	s.meter.Sample(s.step.Now(), idle, s.total.overhead, s.total.running)
	usable := idle + s.total.overhead + s.total.running
	unavailable := max(0, installed-usable) // a lane can outlast its node's GPUs
	s.lanes.SampleCapacity(ledger.GPUCount{GPUs: usable + unavailable, Unavailable: unavailable})
}

// AddTo fills in the goodput, and the recent statistics of each tier.
func (s *Stats) AddTo(shares *client.Shares) {
	share, period := s.meter.Recent()
	shares.Goodput = share
	shares.GoodputMillis = period.Milliseconds()
	for i := range shares.Tiers {
		row := &shares.Tiers[i]
		if sorted := slices.Sorted(slices.Values(s.waitMillis[row.Name])); len(sorted) > 0 {
			row.Starts = len(sorted)
			row.MedianMillis = sorted[len(sorted)/2]
		}
		row.Attempts = len(s.warmStarts[row.Name])
		for _, warm := range s.warmStarts[row.Name] {
			if warm {
				row.WarmAttempts++
			}
		}
		if sorted := slices.Sorted(slices.Values(s.firstSteps[row.Name])); len(sorted) > 0 {
			row.FirstSteps = len(sorted)
			row.FirstStepMillis = sorted[len(sorted)/2].Milliseconds()
		}
		for _, took := range s.firstSteps[row.Name] {
			if row.TargetMillis > 0 && took.Milliseconds() <= row.TargetMillis {
				row.Met++
			}
		}
	}
}

// Goodput returns the goodput of the last hour, and the GPU time of this term by use.
func (s *Stats) Goodput() (float64, goodput.Totals) {
	share, _ := s.meter.Recent()
	return share, s.meter.Totals()
}

// RecordPreemption counts a preemption.
func (s *Stats) RecordPreemption(g *gangs.Gang, cause scheduler.Cause) {
	s.step.AddAction(msg.PreemptionMeasured{Workload: g.Workload(), Cause: string(cause)})
}

// RecordEnd counts a gang's outcome, unless it is a warm-up.
func (s *Stats) RecordEnd(g *gangs.Gang) {
	if !g.Spec().Warmup {
		s.step.AddAction(msg.EndMeasured{Workload: g.Workload(), State: g.State()})
	}
}
