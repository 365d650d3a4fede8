package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler"
)

// Checker verifies the invariants that the records of every simulation must satisfy, under any policy: no GPU is
// allocated twice or while it is unhealthy, a gang runs whole, a finished gang has no further records, and usage is
// charged once. It sees only the scenario and the records, and is independent of the simulator's state.
type Checker struct {
	scenario   *config.Scenario
	at         time.Duration
	done       bool
	gangs      map[gang.ID]*checkedGang
	cluster    *checkedCluster
	tenantGPUs map[string]int // the GPUs that each tenant currently holds
	// charged is the GPU time that each tenant's attempts held, in GPU-seconds.
	charged            map[string]float64
	preemptions, moves int
}

// checkedGang is a gang's state according to the records.
type checkedGang struct {
	config.ScenarioGang
	submitted, ended bool
	attempts         int
	currentStart     *Started
	began            time.Duration
	// saved is the progress of the last checkpoint that the records show.
	saved     time.Duration
	calledOff bool
	cause     scheduler.Cause // the cause of its last stop
}

// NewChecker returns a checker for one simulation of the scenario.
func NewChecker(s *config.Scenario) *Checker {
	c := &Checker{
		scenario: s, gangs: make(map[gang.ID]*checkedGang), cluster: newCheckedCluster(s),
		tenantGPUs: make(map[string]int), charged: make(map[string]float64),
	}
	for _, g := range s.Gangs {
		c.gangs[g.ID] = &checkedGang{ScenarioGang: g}
	}
	return c
}

// Check checks the next record. An error describes the violated invariant, and makes the results for later records meaningless.
func (c *Checker) Check(r Record) error {
	if err := c.check(r); err != nil {
		return fmt.Errorf("at %s gang %q %s: %w", r.At, r.Gang, r.Fact.Event(), err)
	}
	return nil
}

func (c *Checker) check(r Record) error {
	switch {
	case c.done:
		return errors.New("unexpected event after the summary")
	case r.At < c.at:
		return fmt.Errorf("time went back from %s", c.at)
	}
	if err := c.cluster.advance(r.At); err != nil {
		return err
	}
	c.at = r.At
	if s, last := r.Fact.(*Summary); last {
		c.done = true
		return c.checkSummary(s)
	}
	if f, ok := r.Fact.(WarmupSubmitted); ok {
		return c.trackWarmup(r.Gang, f)
	}
	g := c.gangs[r.Gang]
	switch {
	case g == nil:
		return errors.New("the scenario has no such gang")
	case g.ended:
		return errors.New("gang has already finished")
	}
	if _, first := r.Fact.(Submitted); first == g.submitted {
		return errors.New("submission must be a gang's first event and occur once")
	}
	return c.checkFact(g, r.Fact)
}

// trackWarmup starts tracking a warm-up gang, which is not in the scenario.
func (c *Checker) trackWarmup(id gang.ID, f WarmupSubmitted) error {
	if c.gangs[id] != nil || !c.cluster.hasMinWarm[f.Model] {
		return errors.New("a warm-up gang requires a new ID and a model with min_warm")
	}
	spec := &gang.Spec{Warmup: true, Tenant: gang.WarmupTenant, Tier: f.Tier, Template: f.Template, Model: f.Model, GPUs: f.GPUs, GPUsPerNode: f.GPUs}
	c.gangs[id] = &checkedGang{ScenarioGang: config.ScenarioGang{ID: id, Spec: spec, At: c.at}, submitted: true}
	return nil
}

func (c *Checker) checkFact(g *checkedGang, f Fact) error {
	switch f := f.(type) {
	case Submitted:
		g.submitted = true
		if g.At != c.at {
			return fmt.Errorf("expected arrival at %s", g.At)
		}
	case Rejected:
		g.ended = true
		if g.attempts > 0 {
			return errors.New("gang has already run")
		}
	case Pending, Reserved:
		if g.currentStart != nil {
			return errors.New("gang is running")
		}
	case Started:
		return c.checkStart(g, f)
	case Finished:
		return c.checkFinish(g, f)
	default:
		return c.checkWhileRunning(g, f)
	}
	return nil
}

// checkWhileRunning checks the records that are valid only for a running gang.
func (c *Checker) checkWhileRunning(g *checkedGang, f Fact) error {
	if g.currentStart == nil {
		return errors.New("gang is not running")
	}
	switch f := f.(type) {
	case Preempting:
		if g.Spec.Pinned {
			return errors.New("gang is not preemptible")
		}
	case Moving:
		if g.Spec.Pinned || g.Spec.Checkpoint == nil || !c.scenario.Rules.Consolidate {
			return errors.New("a move requires consolidation, and a preemptible gang that checkpoints")
		}
	case CalledOff:
		g.calledOff = true
	case Resizing:
		if f.From != g.currentStart.GPUs || f.To == f.From {
			return fmt.Errorf("gang has %d GPUs", g.currentStart.GPUs)
		}
	case Checkpointed:
		done := time.Duration(f.Done)
		if g.Spec.Checkpoint == nil || done < g.saved || done > g.Duration {
			return fmt.Errorf("invalid progress %s (previously %s, total %s)", done, g.saved, g.Duration)
		}
		g.saved = done
	case Stopped:
		return c.checkStop(g, f)
	}
	return nil
}

func (c *Checker) checkStart(g *checkedGang, f Started) error {
	resumed := time.Duration(f.ResumedFrom)
	switch {
	case g.currentStart != nil:
		return errors.New("gang is already running")
	case f.Attempt != g.attempts+1:
		return fmt.Errorf("attempt %d follows attempt %d", f.Attempt, g.attempts)
	case resumed > 0 && g.Spec.Checkpoint == nil:
		return errors.New("gang cannot have a checkpoint")
	case resumed < g.saved && !c.mayLoseUpload(g) || resumed > g.Duration:
		return fmt.Errorf("gang resumes from %s, but had saved %s of %s", resumed, g.saved, g.Duration)
	}
	if err := checkMembers(g.Spec, f); err != nil {
		return err
	}
	if err := c.cluster.allocate(g.Spec, f); err != nil {
		return err
	}
	c.tenantGPUs[g.Spec.Tenant] += f.GPUs
	for _, t := range c.scenario.Rules.Tenants {
		if t.Name == g.Spec.Tenant && t.MaxGPUs > 0 && c.tenantGPUs[t.Name] > t.MaxGPUs {
			return fmt.Errorf("tenant %s would hold %d GPUs; its limit is %d", t.Name, c.tenantGPUs[t.Name], t.MaxGPUs)
		}
	}
	if err := c.checkOrganizationQuotas(); err != nil {
		return err
	}
	g.attempts = f.Attempt
	g.currentStart = &f
	g.began = c.at
	g.saved = resumed
	g.calledOff = false
	return nil
}

// mayLoseUpload reports whether a gang may have lost a node before its upload ended. The records do not show uploads.
func (c *Checker) mayLoseUpload(g *checkedGang) bool {
	losesNode := func(e config.ScenarioEvent) bool { return e.Kind == config.NodeDown || e.Kind == config.SpotNotice }
	return g.Upload > 0 && (len(c.scenario.Capacity.Pools) > 0 || slices.ContainsFunc(c.scenario.Events, losesNode))
}

func (c *Checker) checkOrganizationQuotas() error {
	for _, o := range c.scenario.Rules.Organizations {
		held := 0
		for _, t := range c.scenario.Rules.Tenants {
			if t.Organization == o.Name {
				held += c.tenantGPUs[t.Name]
			}
		}
		if o.MaxGPUs > 0 && held > o.MaxGPUs {
			return fmt.Errorf("organization %s would hold %d GPUs; its limit is %d", o.Name, held, o.MaxGPUs)
		}
	}
	return nil
}

// checkMembers checks that a start has all its members, on distinct nodes and with equal numbers of GPUs.
func checkMembers(s *gang.Spec, f Started) error {
	allowed := f.GPUs == s.GPUs || slices.ContainsFunc(s.Elastic, func(size gang.Size) bool { return size.GPUs == f.GPUs })
	if !allowed || gang.Placement(f.Members).GPUs() != f.GPUs || len(f.Members) == 0 {
		return fmt.Errorf("%d GPUs match neither a size of the gang nor its members: %v", f.GPUs, f.Members)
	}
	perMember := len(f.Members[0].GPUs)
	if perNode := s.GPUsPerNode; perNode > 0 && perMember != min(perNode, f.GPUs) {
		return fmt.Errorf("its members have %d GPUs, not %d", perMember, perNode)
	}
	seen := make(map[string]bool)
	for _, m := range f.Members {
		if seen[m.Node] || len(m.GPUs) != perMember {
			return fmt.Errorf("duplicate member on node %s, or a member without exactly %d GPUs", m.Node, perMember)
		}
		seen[m.Node] = true
	}
	return nil
}

func (c *Checker) checkStop(g *checkedGang, f Stopped) error {
	run := g.currentStart
	g.currentStart = nil
	g.cause = f.Cause
	c.tenantGPUs[g.Spec.Tenant] -= run.GPUs
	c.charged[g.Spec.Tenant] += float64(run.GPUs) * (c.at - g.began).Seconds()
	c.cluster.release(g.Spec, *run)
	if f.Cause == scheduler.Preempted || f.Cause == scheduler.Moved {
		c.preemptions++
	}
	if f.Cause == scheduler.Moved {
		c.moves++
	}
	if f.Lost < 0 {
		return errors.New("lost work is negative")
	}
	if f.Cause == CauseFinished {
		return c.checkRunTime(g, *run)
	}
	return nil
}

// checkRunTime checks that the elapsed time matches the work that a gang had left. It skips the check if there were
// slow nodes or cancelled stops, whose effect the records do not show.
func (c *Checker) checkRunTime(g *checkedGang, run Started) error {
	const slack = 2 * time.Microsecond
	slow := slices.ContainsFunc(c.scenario.Events, func(e config.ScenarioEvent) bool { return e.Kind == config.Slow })
	if slow || g.calledOff {
		return nil
	}
	var load, wake, slowest, quickest time.Duration
	speeds := map[string]float64{}
	for _, m := range c.scenario.Rules.Models {
		if m.Name == g.Spec.Model {
			speeds = m.Speed
			load = m.Load
			wake = scheduler.AssumedWake(m.Load, m.Wake)
		}
	}
	switch cold := c.scenario.Rules.Opening + load; {
	case g.Spec.Model == "" || run.Warm == len(run.Members):
	case run.Warm+run.Woken == len(run.Members):
		slowest = wake
		quickest = wake
	case c.scenario.ParkedModels > 0: // accept a range, because the records do not show background loads
		slowest = cold
		quickest = wake
	default:
		slowest = cold
		quickest = cold
	}
	if run.ResumedFrom > 0 {
		restore := time.Duration(run.Download) + g.Spec.Checkpoint.Restore
		slowest = max(slowest, restore)
		quickest = max(quickest, restore)
	}
	if saves := g.Spec.Checkpoint; g.Upload > 0 { // the gang paused for each periodic save
		pauses := max(0, c.at-g.began-quickest-slack) / (saves.Every + saves.Cost) * saves.Cost
		slowest += pauses
		quickest += pauses
	}
	speed := gpumodel.Speed(speeds, c.cluster.model(run.Members[0].Node))
	rate := speed * g.Spec.SpeedAt(run.GPUs)
	left := float64(g.Duration - time.Duration(run.ResumedFrom))
	actual := min(max(left, float64(c.at-g.began-slowest)*rate), float64(c.at-g.began-quickest)*rate)
	if math.Abs(actual-left) > float64(slack)*max(speed, 1) {
		return fmt.Errorf("gang ran for %s, but had %s of work", time.Duration(actual), time.Duration(left))
	}
	return nil
}

func (c *Checker) checkFinish(g *checkedGang, f Finished) error {
	g.ended = true
	want := Failed
	switch {
	case g.currentStart != nil:
		return errors.New("gang is still running")
	case g.cause == CauseFinished:
		want = Succeeded
	case f.Outcome == Cancelled:
		want = Cancelled // the gang was cancelled while pending, so the cause of its last stop does not matter
	}
	if f.Outcome != want || g.attempts == 0 && f.Outcome != Cancelled {
		return fmt.Errorf("gang is reported as %s after a stop with cause %q", f.Outcome, g.cause)
	}
	return nil
}

// checkSummary checks that all GPU time was charged once, to the right tenant, and that the categories add up.
func (c *Checker) checkSummary(s *Summary) error {
	total := 0.0
	for _, checked := range c.gangs {
		if checked.currentStart != nil {
			c.charged[checked.Spec.Tenant] += float64(checked.currentStart.GPUs) * (c.at - checked.began).Seconds()
		}
	}
	for tenant, t := range s.PerTenant {
		if !near(float64(t.GPUSeconds), c.charged[tenant]) {
			return fmt.Errorf("tenant %s is charged %g GPU-seconds, and held %g", tenant, t.GPUSeconds, c.charged[tenant])
		}
		total += c.charged[tenant]
	}
	gpuSeconds := s.GPUSeconds
	if used := gpuSeconds.Useful + gpuSeconds.Lost + gpuSeconds.Wasted + gpuSeconds.Loading + gpuSeconds.Saving; !near(float64(used), total) {
		return fmt.Errorf("%g GPU-seconds are accounted for, of %g that were held", used, total)
	}
	for _, part := range []Amount{gpuSeconds.Useful, gpuSeconds.Lost, gpuSeconds.Wasted, gpuSeconds.Loading, gpuSeconds.Saving, gpuSeconds.IdleWhilePending, gpuSeconds.Capacity - gpuSeconds.IdleWhilePending - Amount(total)} {
		if part < -1e-3 {
			return fmt.Errorf("negative value in %+v", gpuSeconds)
		}
	}
	if s.Moves != c.moves {
		return fmt.Errorf("%d moves reported, but %d occurred", s.Moves, c.moves)
	}
	if s.Preemptions != c.preemptions {
		return fmt.Errorf("%d preemptions reported, but %d occurred", s.Preemptions, c.preemptions)
	}
	return nil
}

func near(a, b float64) bool { return math.Abs(a-b) <= 1e-3+1e-9*math.Abs(b) }

// Unfinished returns the gangs that were submitted and have not finished.
func (c *Checker) Unfinished() []gang.ID {
	var out []gang.ID
	for _, g := range c.scenario.Gangs {
		if checked := c.gangs[g.ID]; checked.submitted && !checked.ended {
			out = append(out, g.ID)
		}
	}
	slices.SortFunc(out, cmp.Compare[gang.ID])
	return out
}
