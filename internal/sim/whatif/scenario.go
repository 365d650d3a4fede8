package whatif

import (
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/history"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/sim/trace"
)

// Scenario returns the scenario that replays the history on the cluster as it is now.
func (h *History) Scenario() *config.Scenario {
	s := &config.Scenario{Rules: h.Rules, Nodes: h.fixedNodes(), Sets: h.Sets, LaneIdle: &h.LaneIdle, ParkedModels: h.ParkedModels}
	s.Capacity.Config = h.Capacity
	s.Capacity.Markets = make(map[string]*config.Market)
	for _, p := range h.Capacity.Pools {
		s.Capacity.Markets[p.Name] = new(config.Market)
	}
	times := h.startupTimes()
	s.Rules.Models = times.models(h.Rules.Models)
	loads := make(map[string]time.Duration)
	for _, m := range s.Rules.Models {
		loads[m.Name] = m.Load
	}
	s.Gangs = make([]config.ScenarioGang, len(h.Gangs))
	for i, g := range h.Gangs {
		s.Gangs[i] = h.scenarioGang(g, i+1)
		cold, warm := times.of(g)
		s.Gangs[i].ColdOverhead = cold - h.Rules.Opening - loads[g.Spec.Model]
		s.Gangs[i].WarmOverhead = warm
		if g.Partial && g.State.Terminal() {
			at := max(h.offset(g.Ended), s.Gangs[i].At)
			s.Events = append(s.Events, config.ScenarioEvent{At: at, Kind: config.Cancel, Gang: g.ID, Line: len(h.Gangs) + 1})
		}
	}
	h.completePartialGangs(s.Gangs)
	return s
}

// fixedNodes returns the nodes that are in no pool. A node that is out of service now counts as healthy if it ran a
// gang in the period, and is left out otherwise.
func (h *History) fixedNodes() []cluster.Spec {
	used := make(map[string]bool)
	for _, g := range h.Gangs {
		for _, id := range g.Nodes {
			used[id] = true
		}
	}
	var nodes []cluster.Spec
	for _, n := range h.Nodes {
		switch {
		case n.Pool != "":
		case n.Schedulable:
			nodes = append(nodes, n.Spec)
		case used[n.ID]:
			nodes = append(nodes, healthyCopy(n.Spec, n.ID))
		}
	}
	return nodes
}

// healthyCopy returns a node with the same hardware and domains, and no faults.
func healthyCopy(n cluster.Spec, id string) cluster.Spec {
	out := cluster.Spec{ID: id, Name: id, Domains: n.Domains, Capacity: n.Capacity, CoreMHz: n.CoreMHz, Spot: n.Spot, Schedulable: true}
	for _, g := range n.GPUs {
		out.GPUs = append(out.GPUs, cluster.GPU{Index: g.Index, Model: g.Model, MemoryMiB: g.MemoryMiB, Island: g.Island, NUMA: g.NUMA, Healthy: true})
	}
	return out
}

// scenarioGang converts a gang. position orders the gangs that arrive at the same time.
func (h *History) scenarioGang(g *history.Gang, position int) config.ScenarioGang {
	spec := *g.Spec
	spec.DeadlineMillis = 0
	out := config.ScenarioGang{
		ID: g.ID, Spec: &spec, At: h.offset(g.Arrived), Duration: g.Work, Line: position,
		Recorded: config.Recorded{Within: g.Within, Done: g.Done, Running: g.RunningAtStart, ReportsSteps: g.ReportsSteps},
	}
	if g.Arrived < h.Start.UnixMilli() && !g.RunningAtStart {
		out.At = time.Millisecond // the running gangs get their GPUs first
	}
	if g.Spec.DeadlineMillis != 0 {
		out.SetDeadline(max(h.offset(g.Spec.DeadlineMillis)-out.At, time.Millisecond))
	}
	if g.State == gang.Failed && !g.Partial { // a failure also closes the gang's lanes
		out.Exit = &config.Exit{After: g.Work}
		out.Duration += time.Second
	}
	return out
}

// completePartialGangs sets the duration of the gangs whose end is unknown. They run for their owner's estimate, or
// else for the median of similar gangs, and always for longer than they have run.
func (h *History) completePartialGangs(gangs []config.ScenarioGang) {
	similar := trace.NewClassMedian()
	for i, g := range h.Gangs {
		if g.State == gang.Succeeded {
			similar.Finished(&gangs[i])
		}
	}
	for i, g := range h.Gangs {
		if !g.Partial {
			continue
		}
		expected := *g.Spec
		median, _ := similar.Estimate(&gangs[i])
		expected.LearnEstimate(median)
		gangs[i].Duration = contract.EstimateOf(&expected, g.Work)
	}
}
