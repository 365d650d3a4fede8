package coordinator

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/forecast"
)

// DryRun is a checked submission with a copy of the scheduler's state. It shares nothing
// mutable with the Core.
type DryRun struct {
	now     time.Time
	rules   scheduler.Config
	capture scheduler.Capture
	// sets are the node sets of the candidates.
	sets       map[string]scheduler.DefineSet
	candidates []forecast.Candidate
	arrays     map[gang.ID]gang.ID // see forecast.Submission
	results    []gang.PlannedGang
	names      map[gang.ID]string
	autoscaled bool
}

// DryRun refuses a submission as accepting it would, but changes nothing.
func (v View) DryRun(in SubmitRequest) (*DryRun, error) {
	c := v.core
	b, gangs, err := c.checkDry(in)
	if err != nil {
		return nil, err
	}
	b.results = make([]gang.PlannedGang, len(gangs))
	for i, g := range gangs {
		b.add(g, &b.results[i])
	}
	b.capture = c.engine.Capture()
	return b.DryRun, nil
}

// checkDry checks a submission, and returns its gangs without accepting them.
func (c *Core) checkDry(in SubmitRequest) (*dryRunBuilder, []*entry, error) {
	if err := c.checkLimits(in.Specs); err != nil {
		return nil, nil, err
	}
	b := &dryRunBuilder{
		core: c, evaluated: make(map[string]*requirementSet), tracked: make(map[gang.Dependency]string),
		DryRun: &DryRun{
			now: c.now, rules: c.cfg.Rules, autoscaled: c.pools.Enabled(),
			sets: make(map[string]scheduler.DefineSet), arrays: make(map[gang.ID]gang.ID), names: make(map[gang.ID]string),
		},
	}
	blocks := make([]*entry, len(in.Specs))
	for i, spec := range in.Specs {
		spec.Params = nil
		b.applyTemplate(&spec, in.Templates[spec.Template])
		blocks[i] = newEntry(spec, c.gangs.nextSeq(c.now)+uint64(i)*gang.SeqStep, c.now)
		if err := c.checkEntry(blocks[i], spec, in.Specs[:i]); err != nil {
			return nil, nil, err
		}
	}
	b.expansion = c.newExpansion(in, blocks)
	gangs, err := b.expansion.all()
	return b, gangs, err
}

// Plan runs the scheduler on the copy until expired says to stop. Call it once.
func (d *DryRun) Plan(expired func() bool) (gang.Plan, error) {
	in := forecast.Submission{Candidates: d.candidates, Arrays: d.arrays}
	for _, name := range sortedIDs(d.sets) {
		in.Sets = append(in.Sets, d.sets[name])
	}
	cutOff, err := forecast.Plan(forecast.State{Rules: d.rules, Snapshot: d.capture.Snapshot(), Now: d.now}, in, expired)
	for n, g := range d.results {
		if shortage, found := strings.CutSuffix(g.Reason, scheduler.AwaitsRecovery); found && d.autoscaled {
			d.results[n].Reason = shortage + "; it cannot start until more nodes are in service"
		}
		for i, v := range g.Victims {
			g.Victims[i].ID = cmp.Or(gang.ID(d.names[v.ID]), v.ID)
		}
	}
	return gang.Plan{At: gang.Millis(d.now), CutOff: max(0, gang.Millis(cutOff)), Gangs: d.results}, err
}

type dryRunBuilder struct {
	*DryRun
	core      *Core
	expansion *expansion
	evaluated map[string]*requirementSet // by name
	// tracked holds the result of track.
	tracked map[gang.Dependency]string
}

func (b *dryRunBuilder) applyTemplate(spec *gang.Spec, read Template) {
	nodes := b.core.templateNodes
	var sets requirementSets
	for _, r := range nodes.restrictions(spec) {
		if r.template != "" && read.Requirements != nil {
			r.requirements = *read.Requirements
		}
		if b.evaluated[r.name] == nil {
			b.evaluated[r.name] = nodes.build(r)
			b.sets[r.name] = b.evaluated[r.name].definition()
		}
		sets = append(sets, b.evaluated[r.name])
	}
	nodes.derivePerNode(spec, sets)
}

func (b *dryRunBuilder) add(g *entry, result *gang.PlannedGang) {
	result.Name, result.GPUs = g.spec.Name, g.spec.GPUs
	if a := g.rec.Array; a != nil {
		result.Name = fmt.Sprintf("%s[%d]", g.spec.Name, a.Index)
	}
	b.names[g.rec.ID] = result.Name
	b.expect(g)
	c := forecast.Candidate{Gang: g.forEngine(), MaxParallel: g.maxParallel(), Result: result}
	for _, d := range g.spec.After {
		if broken := b.track(d); broken != "" {
			result.Code, result.Reason = gang.CodeDependency, broken
			return
		}
		c.After = append(c.After, gang.ID(d.Gang))
	}
	c.Gang.Spec = b.core.estimator.complete(g.spec)
	for _, pin := range g.spec.Pins {
		if set := b.nodesWith(pin); len(set.Nodes) >= g.spec.Members() {
			c.Gang.Within = append(c.Gang.Within, set.Name)
		} else {
			result.Downloads = true
		}
	}
	for _, r := range b.core.templateNodes.restrictions(g.spec) {
		c.Gang.Within = append(c.Gang.Within, r.name)
	}
	if len(g.spec.Nodes) > 0 {
		set := b.core.namedNodes.definition(g.spec.Nodes)
		b.sets[set.Name], c.Gang.Within = set, append(c.Gang.Within, set.Name)
	}
	b.candidates = append(b.candidates, c)
}

// expect makes dependants wait for a gang.
func (b *dryRunBuilder) expect(g *entry) {
	b.arrays[g.rec.ID] = cmp.Or(g.rec.Array, new(gang.ArrayElement)).ID
}

// track follows the existing gangs of a dependency. It returns why that can never be met, or "".
func (b *dryRunBuilder) track(d gang.Dependency) string {
	broken, known := b.tracked[d]
	if known {
		return broken
	}
	ended := func(r *gang.Record) {
		if !d.AnyOutcome && r.State != gang.Succeeded {
			broken = fmt.Sprintf("would never run: dependency %s ended as %s", r.ID, r.State)
		}
	}
	for _, g := range b.core.gangs.group(gang.ID(d.Gang)).gangs {
		if g.rec.State.Terminal() {
			ended(&g.rec)
		} else {
			b.expect(g)
		}
	}
	for _, s := range b.expansion.archived[gang.ID(d.Gang)] {
		ended(&s.Record)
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
	for _, n := range b.core.caches.Tree().Nodes(pin.Digest) {
		if n.State == weights.Ready {
			set.Nodes = append(set.Nodes, n.Node)
		}
	}
	b.sets[set.Name] = set
	return set
}
