package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler"
)

// Converter derives the history of a period from gangs' records.
type Converter struct {
	setup *Setup
	// from and now are the bounds of the period, in Unix milliseconds.
	from, now int64
	models    map[string]scheduler.Model
	// gpuModels is keyed by node ID.
	gpuModels map[string]string
	// exported holds the names of the node sets that have been defined. Its value is false for a set of all nodes.
	exported map[string]bool
}

// NewConverter returns a Converter for the period from a time until setup.Now.
func NewConverter(setup *Setup, from time.Time) *Converter {
	c := &Converter{
		setup: setup, from: from.UnixMilli(), now: setup.Now.UnixMilli(),
		models: make(map[string]scheduler.Model), gpuModels: make(map[string]string), exported: make(map[string]bool),
	}
	for _, m := range setup.Rules.Models {
		c.models[m.Name] = m
	}
	for _, n := range setup.Nodes {
		c.gpuModels[n.ID] = n.GPUs[0].Model
	}
	return c
}

// Lines returns a gang's line, preceded by the node sets that it is the first to name. It returns nil if the gang did
// not compete for GPUs in the period.
func (c *Converter) Lines(s *ganginfo.Status) []Line {
	if !competed(s) || s.State.Terminal() && s.Times.Ended < c.from || arrival(&s.Record) > c.now {
		return nil
	}
	g := c.Gang(s)
	if !g.Partial && !g.RunningAtStart && g.Arrived < c.from && g.Measured == (Measured{}) {
		return nil // it was paused before the period
	}
	var lines []Line
	g.Within, lines = c.nodeSets(specOf(s))
	return append(lines, Line{Gang: g})
}

// competed reports whether a tenant's gang was ever free to start. A replay submits warm-up gangs itself.
func competed(s *ganginfo.Status) bool {
	spec := specOf(s)
	switch {
	case spec.Warmup || len(spec.Checks) > 0:
		return false
	case s.Attempt > 0:
		return true
	case s.Held || s.Blocked:
		return false
	}
	// The end of a gang clears Blocked.
	mayHaveBeenBlocked := len(spec.After) > 0 || s.Array != nil && s.Array.MaxParallel > 0
	return !s.State.Terminal() || !mayHaveBeenBlocked || s.Unblocked != 0
}

// specOf returns a gang's specification, or what its record says if the specification was lost.
func specOf(s *ganginfo.Status) *gang.Spec {
	if s.Spec != nil {
		return s.Spec
	}
	return &gang.Spec{Template: s.Template, GPUs: s.GPUs, GPUsPerNode: s.PerNode}
}

// arrival returns when a gang was first free to start. The end of a hold is forgotten with the first attempt.
func arrival(r *gang.Record) int64 {
	switch {
	case r.Attempt == 0 || r.Attempt == 1 && r.Times.Decided != 0:
		return max(r.EligibleSince(), r.Times.Queued)
	case len(r.Attempts) > 0 && r.Attempts[0].N == 1:
		return max(r.EligibleSince(), r.Attempts[0].Queued)
	}
	return r.EligibleSince()
}

// Gang converts a gang, and leaves out its node sets.
func (c *Converter) Gang(s *ganginfo.Status) *Gang {
	spec := specOf(s)
	g := &Gang{
		ID: s.ID, Seq: s.Seq, Spec: schedulingSpec(s), Arrived: arrival(&s.Record), State: s.State,
		ReportsSteps: s.Times.Stepped != 0, CustomCommand: spec.Overrides != nil,
	}
	spans := spansOf(&s.Record, c.now)
	endedInQueue := s.Times.Decided == 0
	switch {
	case s.State.Terminal():
		g.Ended = s.Times.Ended
		g.Partial = endedInQueue && !s.Held && (len(spans) == 0 || spans[len(spans)-1].displaced)
	case s.State == gang.Finishing || s.Held || s.Blocked: // it wants no GPUs
	default:
		g.Partial = true
	}
	c.addModelTimes(g, spec)
	c.addStartup(g, &s.Record, spans)
	c.addWork(g, spans)
	c.measure(g, &s.Record, spans)
	return g
}

// schedulingSpec copies the fields of a gang's specification that affect scheduling. It drops the model's version,
// under which the simulator would not find the model.
func schedulingSpec(s *ganginfo.Status) *gang.Spec {
	in := specOf(s)
	out := &gang.Spec{
		Template: s.Template, Tenant: s.Tenant, Tier: s.Tier, Model: gang.ModelName(cmp.Or(in.Model, s.Template)),
		GPUs: in.GPUs, GPUsPerNode: in.GPUsPerNode, MembersPerNode: in.MembersPerNode, Elastic: in.Elastic,
		GPU: in.GPU, GPUMemoryMiB: in.GPUMemoryMiB, Topology: in.Topology, Nodes: in.Nodes,
		Estimate: in.Estimate, MaxRun: in.MaxRun, DeadlineMillis: in.DeadlineMillis, Pinned: in.Pinned, Reuse: in.Reuse,
		Derived: gang.Derived{
			MemberNeed: in.MemberNeed, LoadTogether: in.LoadTogether, Profile: in.Profile,
			LearnedEstimate: in.LearnedEstimate, DefaultMaxRun: in.DefaultMaxRun,
		},
	}
	if c := in.Checkpoint; c != nil {
		measuredCost := time.Duration(s.SaveSeconds) * time.Second
		out.Checkpoint = &gang.Checkpoint{Every: c.Every, Cost: cmp.Or(measuredCost, c.Cost), Restore: c.Restore}
		if c.Every == 0 && hasSaved(&s.Record) {
			out.Checkpoint.Every = gang.SaveInterval(out.Checkpoint.Cost)
		}
	}
	return out
}

func hasSaved(r *gang.Record) bool {
	return len(r.Saved) > 0 || slices.ContainsFunc(r.Attempts, func(a gang.Attempt) bool { return a.SavedStep > 0 })
}

func (c *Converter) addModelTimes(g *Gang, spec *gang.Spec) {
	key := gang.LoadKey(cmp.Or(spec.Model, g.Spec.Template), g.Spec.Template)
	g.Wake = c.setup.Wakes[key]
	learned, isLearned := c.setup.Loads[key]
	ranWithoutRunner := g.State == gang.Succeeded && !g.ReportsSteps // such a program loads its model as a part of its run
	switch configured := c.models[g.Spec.Model].Load; {
	case configured > 0:
		g.Load = &configured
	case isLearned:
		g.Load = &learned
	case g.CustomCommand || ranWithoutRunner:
		g.Load = new(time.Duration)
	}
}

func (c *Converter) addStartup(g *Gang, r *gang.Record, spans []span) {
	if len(spans) == 0 || r.Times.Decided == 0 {
		return
	}
	last := spans[len(spans)-1]
	neverRan := r.Times.Started == 0
	if neverRan && (last.open || last.displaced) {
		return
	}
	g.Startup = &Startup{Took: millis(last.started - last.placed), Cold: r.Times.Dispatched != 0, Failed: neverRan}
	if !g.Startup.Cold && c.setup.ParkedModels > 0 && r.Times.Ready != 0 {
		g.Startup.Took = millis(last.started - r.Times.Ready) // the rest may be a model switch, which a replay adds itself
	}
}

// addWork sums the time that the attempts would have needed in any cluster. A replay adds the first start-up, and the
// start-ups, saves and restores around its own preemptions.
func (c *Converter) addWork(g *Gang, spans []span) {
	for i, s := range spans {
		begin := s.started
		switch {
		case i > 0 && !spans[i-1].displaced: // a restart after a failure
			begin = s.placed
		case i > 0 && g.Spec.Checkpoint != nil:
			begin += g.Spec.Checkpoint.Restore.Milliseconds()
		}
		end := s.released
		if s.displaced {
			end = s.stopped - s.lost
		}
		rate := c.rate(g.Spec, &s)
		g.Work += time.Duration(rate * float64(millis(end-begin)))
		g.Done += time.Duration(rate * float64(millis(min(end, c.from)-begin)))
	}
}

// rate returns the work that an attempt did in one second.
func (c *Converter) rate(spec *gang.Spec, s *span) float64 {
	rate := spec.SpeedAt(s.gpus)
	if len(s.nodes) > 0 {
		rate *= gpumodel.Speed(c.models[spec.Model].Speed, c.gpuModels[s.nodes[0]])
	}
	return rate
}

func (c *Converter) measure(g *Gang, r *gang.Record, spans []span) {
	m := &g.Measured
	gpuMillis := r.GPUMillis
	queued := g.Arrived
	for _, s := range spans {
		m.Waited += c.inPeriod(max(queued, s.queued), s.placed)
		queued = s.released
		if s.open {
			gpuMillis += s.gpuMillis()
		}
		gpuMillis -= int64(s.gpus) * max(0, min(s.released, c.from)-s.placed)
		if s.released < c.from {
			continue
		}
		g.RunningAtStart = g.RunningAtStart || s.placed < c.from
		g.Nodes = append(g.Nodes, s.nodes...)
		working := c.inPeriod(s.work.From, s.work.Until)
		m.Loading += float64(s.gpus) * (c.inPeriod(s.placed, s.released) - working).Seconds()
		m.Lost += float64(s.gpus) * min(c.inPeriod(s.stopped-s.lost, s.stopped), working).Seconds()
		m.Preemptions += s.preemptions
	}
	if g.Partial && r.Times.Decided == 0 {
		m.Waited += c.inPeriod(max(queued, r.Times.Queued), cmp.Or(g.Ended, c.now))
	}
	if len(spans) > 0 && spans[len(spans)-1].released >= c.from {
		m.Held = millis(gpuMillis).Seconds()
	}
}

// inPeriod returns how much of an interval lies in the period.
func (c *Converter) inPeriod(begin, end int64) time.Duration {
	return millis(min(end, c.now) - max(begin, c.from))
}

// millis converts milliseconds, and returns 0 for a negative number.
func millis(n int64) time.Duration { return time.Duration(max(n, 0)) * time.Millisecond }
