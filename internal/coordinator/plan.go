package coordinator

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodesets"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/forecast"
)

// DryRun holds a validated submission and a copy of the scheduler's state. It shares nothing mutable with the Core.
type DryRun struct {
	now     time.Time
	rules   scheduler.Config
	capture scheduler.Capture
	// sets holds the node sets to which the candidates are restricted, keyed by name.
	sets       map[string]scheduler.DefineSet
	candidates []forecast.Candidate
	arrays     map[gang.ID]gang.ID // see forecast.Submission
	results    []client.PlannedGang
	names      map[gang.ID]string
	autoscaled bool
}

// Precheck checks a submission against the limits and the policy, and changes nothing. Call it before work that a
// refused submission must not cause, such as pulling an image. It also refuses a submission whose idempotency key was
// already used. Submit then replies with the gangs of the earlier submission.
func (v View) Precheck(in msg.SubmitRequest) error {
	ad := v.core.admission
	if earlier, err := ad.gangs.Replay(in.Specs); earlier != nil || err != nil {
		return gang.Refuse("the submission's idempotency key was already used")
	}
	if err := ad.rates.check(ad.cfg.Policy, in.Specs, v.Now()); err != nil {
		return err
	}
	_, _, err := ad.checkDryRun(in)
	return v.core.retryableWhileReconciling(err)
}

// DryRun validates a submission in the same way as Submit, and prepares a simulation of it. It changes nothing.
func (v View) DryRun(in msg.SubmitRequest) (*DryRun, error) {
	if !v.Deciding() { // the engine does not have the queue or all the nodes yet
		return nil, step.ErrReconciling
	}
	b, all, err := v.core.admission.checkDryRun(in)
	if err != nil {
		return nil, err
	}
	b.results = make([]client.PlannedGang, len(all))
	for i, g := range all {
		b.add(g, &b.results[i])
	}
	b.capture = b.engine.Capture()
	return b.DryRun, nil
}

// checkDryRun validates a submission, and returns its gangs without accepting them.
func (ad *admitter) checkDryRun(in msg.SubmitRequest) (*dryRunBuilder, []*gangs.Gang, error) {
	if err := ad.checkLimits(in.Specs); err != nil {
		return nil, nil, err
	}
	b := &dryRunBuilder{
		admitter: ad, builtSets: make(map[string]*nodesets.Set), dependencyProblems: make(map[gang.Dependency]string),
		DryRun: &DryRun{
			now: ad.step.Now(), rules: ad.cfg.Rules, autoscaled: ad.pools.Enabled(),
			sets: make(map[string]scheduler.DefineSet), arrays: make(map[gang.ID]gang.ID), names: make(map[gang.ID]string),
		},
	}
	blocks := make([]*gangs.Gang, len(in.Specs))
	for i, spec := range in.Specs {
		spec.Params = nil
		if err := b.applyTemplate(&spec, in.Templates[spec.Template]); err != nil {
			return nil, nil, err
		}
		blocks[i] = gangs.New(spec, ad.gangs.NextSeq(ad.step.Now())+uint64(i)*gang.SeqStep, ad.step.Now())
		if err := ad.checkGang(blocks[i], spec, in, in.Specs[:i]); err != nil {
			return nil, nil, err
		}
	}
	b.expansion = ad.gangs.NewExpansion(in, blocks)
	gangs, err := b.expansion.All()
	return b, gangs, err
}

// Plan runs the scheduler on the copied state, and stops early if expired returns true. Call it once.
func (d *DryRun) Plan(expired func() bool) (client.Plan, error) {
	in := forecast.Submission{Candidates: d.candidates, Arrays: d.arrays}
	for _, name := range step.SortedKeys(d.sets) {
		in.Sets = append(in.Sets, d.sets[name])
	}
	cutOff, err := forecast.Plan(forecast.State{Rules: d.rules, Snapshot: d.capture.Snapshot(), Now: d.now}, in, expired)
	for n, g := range d.results {
		if shortage, found := strings.CutSuffix(g.Reason, scheduler.AwaitsRecovery); found && d.autoscaled {
			d.results[n].Reason = shortage + "; it cannot start until more nodes are in service"
		}
		for i, v := range g.Victims {
			g.Victims[i].ID = cmp.Or(d.names[gang.ID(v.ID)], v.ID)
		}
	}
	return client.Plan{At: gang.Millis(d.now), CutOff: max(0, gang.Millis(cutOff)), Gangs: d.results}, err
}

// dryRunBuilder fills in a DryRun from the admitter's components, without changing them.
type dryRunBuilder struct {
	*DryRun
	*admitter
	expansion *gangs.Expansion
	builtSets map[string]*nodesets.Set // the node sets built so far, keyed by name
	// dependencyProblems caches the results of trackDependency.
	dependencyProblems map[gang.Dependency]string
}

func (b *dryRunBuilder) applyTemplate(spec *gang.Spec, template msg.Template) error {
	var sets nodesets.Sets
	for _, r := range b.templateNodes.Restrictions(spec) {
		if r.Template != "" && template.Requirements != nil {
			r.Requirements = *template.Requirements
		}
		if b.builtSets[r.Name] == nil {
			b.builtSets[r.Name] = b.templateNodes.Build(r)
			b.sets[r.Name] = b.builtSets[r.Name].Definition()
		}
		sets = append(sets, b.builtSets[r.Name])
	}
	err := b.shareNodes(spec, sets)
	b.derivePerNode(spec, sets)
	return err
}

func (b *dryRunBuilder) add(g *gangs.Gang, result *client.PlannedGang) {
	result.Name = g.Spec().Name
	result.GPUs = g.Spec().GPUs
	if a := g.Array(); a != nil {
		result.Name = fmt.Sprintf("%s[%d]", g.Spec().Name, a.Index)
	}
	b.names[g.ID()] = result.Name
	b.addUnfinished(g)
	c := forecast.Candidate{Gang: g.ForEngine(), MaxParallel: g.MaxParallel(), Result: result}
	for _, d := range g.Spec().After {
		if problem := b.trackDependency(d); problem != "" {
			result.Code = client.WaitDependency
			result.Reason = problem
			return
		}
		c.After = append(c.After, gang.ID(d.Gang))
	}
	c.Gang.Spec = b.estimator.WithEstimates(g.Spec())
	for _, pin := range g.Spec().Pins {
		if set := b.nodesWith(pin); len(set.Nodes) >= g.Spec().NodeCount() {
			c.Gang.Within = append(c.Gang.Within, set.Name)
		} else {
			result.Downloads = true
		}
	}
	for _, r := range b.templateNodes.Restrictions(g.Spec()) {
		c.Gang.Within = append(c.Gang.Within, r.Name)
	}
	if len(g.Spec().Nodes) > 0 {
		set := b.namedNodes.Definition(g.Spec().Nodes)
		b.sets[set.Name] = set
		c.Gang.Within = append(c.Gang.Within, set.Name)
	}
	b.candidates = append(b.candidates, c)
}

// addUnfinished registers a gang that has not ended, so that its dependents wait for it in the simulation.
func (b *dryRunBuilder) addUnfinished(g *gangs.Gang) {
	b.arrays[g.ID()] = cmp.Or(g.Array(), new(gang.ArrayElement)).ID
}

// trackDependency registers the existing gangs of a dependency. It returns why the dependency can never be met, or "".
func (b *dryRunBuilder) trackDependency(d gang.Dependency) string {
	problem, known := b.dependencyProblems[d]
	if known {
		return problem
	}
	checkOutcome := func(id gang.ID, state gang.State) {
		if !d.AnyOutcome && state != gang.Succeeded {
			problem = fmt.Sprintf("would never run: dependency %s ended as %s", id, state)
		}
	}
	for _, g := range b.gangs.Elements(gang.ID(d.Gang)) {
		if g.State().Terminal() {
			checkOutcome(g.ID(), g.State())
		} else {
			b.addUnfinished(g)
		}
	}
	for _, s := range b.expansion.Archived()[gang.ID(d.Gang)] {
		checkOutcome(s.ID, s.State)
	}
	b.dependencyProblems[d] = problem
	return problem
}

// nodesWith returns the set of nodes that have a pinned version on disk, and adds the set to the dry run.
func (b *dryRunBuilder) nodesWith(pin gang.Pin) scheduler.DefineSet {
	set := scheduler.DefineSet{Name: "planned/" + pin.Digest}
	if known, ok := b.sets[set.Name]; ok || pin.Digest == "" {
		return known
	}
	set.Reason = "nodes that have " + pin.String() + " on disk"
	for _, n := range b.caches.Tree().Nodes(pin.Digest) {
		if n.State == weights.Ready {
			set.Nodes = append(set.Nodes, n.Node)
		}
	}
	b.sets[set.Name] = set
	return set
}
