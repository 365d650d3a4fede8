package coordinator

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/goodput"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// stats measures goodput, warm starts and time to first step during one term.
type stats struct {
	*env
	gangs *gangTable
	lanes *lanePool

	meter goodput.Meter
	// warm and firstSteps hold the last maxWaits values of each tier.
	warm       map[string][]bool
	firstSteps map[string][]time.Duration
}

func newStats(e *env, gangs *gangTable, lanes *lanePool) *stats {
	return &stats{env: e, gangs: gangs, lanes: lanes, warm: make(map[string][]bool), firstSteps: make(map[string][]time.Duration)}
}

func appendRecent[T any](recent []T, value T) []T {
	return append(recent[max(0, len(recent)+1-maxWaits):], value)
}

func (s *stats) launched(g *entry) {
	if g.spec.Warmup {
		return
	}
	warm := !slices.ContainsFunc(g.lanes, func(l *lane) bool { return l.reached < partReady })
	s.warm[g.rec.Tier] = appendRecent(s.warm[g.rec.Tier], warm)
	s.act(StartMeasured{Workload: g.workload(), Warm: warm, Waited: g.queuedFor(s.now)})
}

// stepped counts a gang's first step, once over all attempts.
func (s *stats) stepped(g *entry) {
	if g.firstStepCounted {
		return
	}
	g.firstStepCounted = true
	took := max(0, s.now.Sub(time.UnixMilli(g.rec.EligibleSince())))
	s.firstSteps[g.rec.Tier] = appendRecent(s.firstSteps[g.rec.Tier], took)
	s.act(FirstStepMeasured{Workload: g.workload(), Took: took})
}

// requeued counts the ended attempt's run time since its last checkpoint as lost.
func (s *stats) requeued(g *entry) {
	times := g.rec.Times
	if times.Started == 0 || g.restoring() {
		return
	}
	from := times.Started
	if saved := g.rec.Newest(); saved != nil {
		from = max(from, times.Stepped, saved.At)
	}
	gpus, lost := g.rec.Members.GPUs(), time.Duration(max(0, times.Ended-from))*time.Millisecond
	s.meter.Lose(gpus, lost)
	s.act(LossMeasured{Workload: g.workload(), GPUSeconds: float64(gpus) * lost.Seconds()})
}

// restoring reports whether a resumed attempt has yet to report a step.
func (g *entry) restoring() bool { return g.resumed != nil && !g.mute && g.fastest == 0 }

// sample counts GPUs by their current use.
func (s *stats) sample() {
	if !s.deciding() {
		return
	}
	var idle, overhead, running int
	for _, model := range s.engine.Cluster().Models() {
		idle += s.engine.Cluster().Root().GPUs(cluster.Free, model)
	}
	for _, l := range s.lanes.all() {
		if l.rec.Gang == "" || l.freed() {
			continue
		}
		if g := s.gangs.ofRun(l.laneRun()); g != nil && g.rec.State == gang.Running && !g.restoring() {
			running += len(l.rec.GPUs)
		} else {
			overhead += len(l.rec.GPUs)
		}
	}
	s.meter.Sample(s.now, idle, overhead, running)
}

func (s *stats) addTo(shares *gang.Shares) {
	share, period := s.meter.Recent()
	shares.Goodput, shares.GoodputMillis = share, period.Milliseconds()
	for i := range shares.Tiers {
		row := &shares.Tiers[i]
		row.Attempts = len(s.warm[row.Name])
		for _, warm := range s.warm[row.Name] {
			if warm {
				row.WarmAttempts++
			}
		}
		if sorted := slices.Sorted(slices.Values(s.firstSteps[row.Name])); len(sorted) > 0 {
			row.FirstSteps, row.FirstStepMillis = len(sorted), sorted[len(sorted)/2].Milliseconds()
		}
		for _, took := range s.firstSteps[row.Name] {
			if row.TargetMillis > 0 && took.Milliseconds() <= row.TargetMillis {
				row.Met++
			}
		}
	}
}

// Goodput returns the goodput of the last hour, and the GPU time of this term by use.
func (v View) Goodput() (float64, goodput.Totals) {
	share, _ := v.core.stats.meter.Recent()
	return share, v.core.stats.meter.Totals()
}

// ModelStats is a model's load time, configured or learned, and its idle or busy lanes. Load is the
// longest among the templates of those lanes.
type ModelStats struct {
	Load  time.Duration
	Lanes int
}

// Models returns the models that are configured or have a warm lane.
func (v View) Models() map[string]ModelStats {
	out := make(map[string]ModelStats)
	add := func(model, template string, lanes int) {
		out[model] = ModelStats{max(out[model].Load, v.core.engine.Load(gang.LoadKey(model, template))), out[model].Lanes + lanes}
	}
	for _, m := range v.core.cfg.Rules.Models {
		add(m.Name, "", 0)
	}
	for _, l := range v.core.lanes.all() {
		if l.rec.Reuse != gang.ReuseNever && (l.rec.State == gang.LaneIdle || l.rec.State == gang.LaneBusy) {
			add(l.rec.Model, l.rec.Template, 1)
		}
	}
	return out
}
