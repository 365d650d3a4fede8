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
	// sets are the node sets of the candidates.
	sets       map[string]scheduler.DefineSet
	candidates []forecast.Candidate
	arrays     map[gang.ID]gang.ID // see forecast.Submission
	results    []client.PlannedGang
	names      map[gang.ID]string
	autoscaled bool
}

// Precheck checks a submission against the limits and the policy, and changes nothing. Call it before work that a
// refused submission must not cause, such as pulling an image. It also refuses a submission that was already
// accepted, which Submit then replays.
func (v View) Precheck(in msg.SubmitRequest) error {
	c := v.core.admission
	if earlier, err := c.gangs.Replay(in.Specs); earlier != nil || err != nil {
		return gang.Refuse("the submission's idempotency key was already used")
	}
	if err := c.rates.check(c.cfg.Policy, in.Specs, v.Now()); err != nil {
		return err
	}
	_, _, err := c.checkDry(in)
	return v.core.provisional(err)
}

// DryRun validates a submission in the same way as Submit, and prepares a simulation of it. It changes nothing.
func (v View) DryRun(in msg.SubmitRequest) (*DryRun, error) {
	if !v.Deciding() { // the engine does not have the queue or all the nodes yet
		return nil, step.ErrReconciling
	}
	b, all, err := v.core.admission.checkDry(in)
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

// checkDry validates a submission, and returns its gangs without accepting them.
func (ad *admitter) checkDry(in msg.SubmitRequest) (*dryRunBuilder, []*gangs.Gang, error) {
	if err := ad.checkLimits(in.Specs); err != nil {
		return nil, nil, err
	}
	b := &dryRunBuilder{
		admitter: ad, evaluated: make(map[string]*nodesets.Set), tracked: make(map[gang.Dependency]string),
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

type dryRunBuilder struct {
	*DryRun
	*admitter
	expansion *gangs.Expansion
	evaluated map[string]*nodesets.Set // by name
	// tracked caches the results of track.
	tracked map[gang.Dependency]string
}

func (b *dryRunBuilder) applyTemplate(spec *gang.Spec, read msg.Template) error {
	var sets nodesets.Sets
	for _, r := range b.templateNodes.Restrictions(spec) {
		if r.Template != "" && read.Requirements != nil {
			r.Requirements = *read.Requirements
		}
		if b.evaluated[r.Name] == nil {
			b.evaluated[r.Name] = b.templateNodes.Build(r)
			b.sets[r.Name] = b.evaluated[r.Name].Definition()
		}
		sets = append(sets, b.evaluated[r.Name])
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
	b.expect(g)
	c := forecast.Candidate{Gang: g.ForEngine(), MaxParallel: g.MaxParallel(), Result: result}
	for _, d := range g.Spec().After {
		if broken := b.track(d); broken != "" {
			result.Code = client.WaitDependency
			result.Reason = broken
			return
		}
		c.After = append(c.After, gang.ID(d.Gang))
	}
	c.Gang.Spec = b.estimator.Complete(g.Spec())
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

// expect registers a gang that has not ended, so that its dependents wait for it in the simulation.
func (b *dryRunBuilder) expect(g *gangs.Gang) {
	b.arrays[g.ID()] = cmp.Or(g.Array(), new(gang.ArrayElement)).ID
}

// track registers the existing gangs of a dependency. It returns why the dependency can never be met, or "".
func (b *dryRunBuilder) track(d gang.Dependency) string {
	broken, known := b.tracked[d]
	if known {
		return broken
	}
	ended := func(id gang.ID, state gang.State) {
		if !d.AnyOutcome && state != gang.Succeeded {
			broken = fmt.Sprintf("would never run: dependency %s ended as %s", id, state)
		}
	}
	for _, g := range b.gangs.Elements(gang.ID(d.Gang)) {
		if g.State().Terminal() {
			ended(g.ID(), g.State())
		} else {
			b.expect(g)
		}
	}
	for _, s := range b.expansion.Archived()[gang.ID(d.Gang)] {
		ended(s.ID, s.State)
	}
	b.tracked[d] = broken
	return broken
}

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
