// Package stats measures goodput, queue times and warm starts during one term.
package stats

import (
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/goodput"
	"github.com/gangd/gangd/internal/coordinator/lanes"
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
	lanes  *lanes.Index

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
func New(s *step.Step, engine *feed.Engine, allGangs *gangs.Index, allLanes *lanes.Index) *Stats {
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

// RecordRequeue counts the ended attempt's run time since its last checkpoint as lost.
func (s *Stats) RecordRequeue(g *gangs.Gang) {
	times := g.Times()
	if times.Started == 0 || g.Restoring() {
		return
	}
	from := times.Started
	if saved := g.NewestCheckpoint(); saved != nil {
		from = max(from, times.Stepped, saved.At)
	}
	gpus := g.Members().GPUs()
	lost := time.Duration(max(0, times.Ended-from)) * time.Millisecond
	s.meter.RecordLostTime(gpus, lost)
	s.step.AddAction(msg.LossMeasured{Workload: g.Workload(), GPUSeconds: float64(gpus) * lost.Seconds()})
}

type gpuUse struct{ overhead, running int }

// Recount updates the use of a lane's GPUs, after the lane or its gang has changed.
func (s *Stats) Recount(id gang.LaneID) {
	before := s.byLane[id]
	if l := s.lanes.Get(id); l == nil || l.Gang() == "" || l.Freed() {
		delete(s.byLane, id)
	} else if g := s.gangs.OfRun(l.Run()); g != nil && g.State() == gang.Running && !g.Restoring() {
		s.byLane[id] = gpuUse{running: len(l.GPUs())}
	} else {
		s.byLane[id] = gpuUse{overhead: len(l.GPUs())}
	}
	s.total.overhead += s.byLane[id].overhead - before.overhead
	s.total.running += s.byLane[id].running - before.running
}

// Sample counts GPUs by their current use.
func (s *Stats) Sample() {
	if !s.step.Deciding() {
		return
	}
	idle := 0
	for _, model := range s.engine.Cluster().Models() {
		idle += s.engine.Cluster().Root().GPUs(cluster.Free, model)
	}
	s.meter.Sample(s.step.Now(), idle, s.total.overhead, s.total.running)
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
