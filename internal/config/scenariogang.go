package config

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
	"github.com/gangd/gangd/internal/gang/gpumodel"
)

// gangBlock reads a gang block, which submits one gang or a series of them.
func (r *scenarioReader) gangBlock(b *hcl.Block) {
	spec := newSpec(DefaultTenant)
	spec.Name = b.Labels[0]
	g := ScenarioGang{ID: gang.ID(spec.Name), Spec: &spec, Line: b.DefRange.Start.Line}
	count := 1
	every := time.Duration(0)
	var exitRanges attrRanges
	draft := attrs.Draft{Spec: &spec}
	gangAttributes := slices.DeleteFunc(draft.Attributes(), func(a attrs.Attribute) bool { return !a.Scenario })
	unestimated := false
	learned := time.Duration(0)
	checkpointMiB := 0
	found := r.readGangBody(b.Body, gangAttributes, []attribute{
		{name: "count", set: intBetween(&count, 1, maxGangs), def: "1",
			doc: "The number of gangs. If there are several, they are named `NAME-0`, `NAME-1` and so on. A scenario can have 200,000 " +
				"gangs."},
		{name: "every", set: duration(&every), def: `"0s"`, doc: "The time between their arrivals."},
		{name: "at", set: duration(&g.At), def: `"0s"`, doc: "The time of the first arrival, from the start of the simulation."},
		{name: "duration", required: true, set: duration(&g.Duration), doc: "The true run time, on `gpus` GPUs at speed 1."},
		{name: "estimate", def: "`duration`",
			doc: "The run time that the scheduler expects, or `\"none\"` for a gang that is submitted without an estimate.",
			set: func(v any) error {
				unestimated = v == "none"
				if unestimated {
					return nil
				}
				return duration(&spec.Estimate)(v)
			}},
		{name: "learned_estimate", set: durationBetween(&learned, time.Millisecond, maxDuration), def: "none",
			doc: "The run time that the agent has learned from similar gangs. It applies only with `estimate = \"none\"`."},
		{name: "cpu", set: intBetween(&spec.MemberNeed.CPUMHz, 1, maxCount), def: "none", doc: "The CPU of each member, in MHz."},
		{name: "memory", set: decode.Into(&spec.MemberNeed.MemoryMiB, decode.MiB(attrs.MaxMemberMiB)), def: "none",
			doc: "The host memory of each member. Like `cpu`, it limits placement and counts toward fair share on nodes that declare theirs."},
		{name: "deadline", set: durationBetween(&g.Deadline, time.Millisecond, maxDuration), def: "none",
			doc: "The time after its arrival by which a gang should have finished. The scheduler sees it, but a late gang is not " +
				"cancelled."},
		{name: "checkpoint_size", set: size(&checkpointMiB), def: "none",
			doc: "The size of a checkpoint, all members together. Writing it to disk adds to the checkpoint's `cost`, and reading it to " +
				"`restore`. Periodic saves then pause the gang too, and `every` defaults to 50 times the cost, between a minute and an " +
				"hour. Each save is uploaded in the background. Until then the gang can resume only on its previous nodes, or nowhere " +
				"if it has several and its `layout` is `shared` or `merged`. On other nodes it downloads the checkpoint first."},
		{name: "template", set: r.templateAt(g.Line),
			doc: "Matters only with `parking`, where a lane switches between the models of one template. Gangs that name none share a " +
				"template with the nodes' `warm` models."},
		{name: "params", set: ignored, doc: "Ignored, so that a block can be copied from a gang file."},
		{name: "reuse", set: ignored, doc: "Ignored, so that a block can be copied from a gang file."},
	}, blockSchema{kind: "exit", read: func(b *hcl.Block) { g.Exit, exitRanges = r.exit(b) }, doc: "Makes the gang's program fail once."})
	r.reportErrors(spec.ValidateDemand(), found, b.DefRange)
	if !unestimated {
		spec.Estimate = cmp.Or(spec.Estimate, g.Duration)
	}
	spec.LearnEstimate(learned)
	if checkpointMiB > 0 && spec.Checkpoint == nil {
		r.errorf("checkpoint_size", found.at["checkpoint_size"], "checkpoint_size requires a checkpoint block.")
	} else if checkpointMiB > 0 {
		r.checkpointMiB[g.Line] = checkpointMiB
	}
	r.checkReferences(&spec, found)
	r.deferred = append(r.deferred, func() { r.checkMembers(g, found, exitRanges) })
	if len(r.scenario.Gangs)+count > maxGangs {
		r.errorf("count", b.DefRange, "The scenario has more than %d gangs.", maxGangs)
		return
	}
	if every > 0 && time.Duration(count-1) > (maxDuration-g.At)/every {
		r.errorf("every", found.at["every"], "The last of the %d gangs arrives more than 10 years, 3650d, after the start.", count)
		return
	}
	r.addGangs(g, count, every, b.LabelRanges[0])
}

// ignored is the setter for attributes that a submitted gang has but a scenario does not need, so that one block is
// valid in both.
func ignored(any) error { return nil }

// addGangs adds count copies of g to the scenario, which arrive at intervals of every.
func (r *scenarioReader) addGangs(g ScenarioGang, count int, every time.Duration, name hcl.Range) {
	if count == 1 {
		if r.declareName("gang", g.Spec.Name, name) {
			g.SetDeadline(g.Deadline)
			r.scenario.Gangs = append(r.scenario.Gangs, g)
		}
		return
	}
	if !r.declareNumbered("gang", g.Spec.Name, count, name) {
		return
	}
	for i := range count {
		g.ID = gang.ID(numbered(g.Spec.Name, i))
		g.SetDeadline(g.Deadline)
		r.scenario.Gangs = append(r.scenario.Gangs, g)
		g.At += every
	}
}

func (r *scenarioReader) exit(b *hcl.Block) (*Exit, attrRanges) {
	e := new(Exit)
	return e, r.read(b.Body, []attribute{
		{name: "member", set: intBetween(&e.Member, 0, maxCount), def: "0", doc: "The index of the member that fails."},
		{name: "after", required: true, set: duration(&e.After), doc: "The run time at which it fails."},
		{name: "retryable", set: boolean(&e.Retryable), def: "false", doc: "Whether the gang is retried, within its `infra_retries`."},
	})
}

// checkReferences checks that the gang's tier and topology levels exist.
func (r *scenarioReader) checkReferences(spec *gang.Spec, found attrRanges) {
	if at, given := found.at["tier"]; given && !found.invalid["tier"] {
		r.checkTierLater("tier", spec.Tier, at)
	}
	for _, level := range []struct{ field, name string }{{"require", spec.Topology.Require}, {"prefer", spec.Topology.Prefer}} {
		if level.name != "" {
			r.checkLevel(level.field, level.name, found.at[level.field])
		}
	}
}

// checkMembers runs the checks that depend on the number of members, which may depend on the nodes.
func (r *scenarioReader) checkMembers(g ScenarioGang, found, exitRanges attrRanges) {
	largest := 0
	for _, n := range r.scenario.Nodes {
		if gpumodel.Matches(g.Spec.GPU, n.GPUs[0].Model) {
			largest = max(largest, len(n.GPUs))
		}
	}
	perNode := g.Spec.PerNode(largest)
	if perNode == 0 {
		return // no node has such GPUs, so the scheduler will reject the gang
	}
	for _, size := range g.Spec.Elastic {
		if g.Spec.GPUsPerNode == 0 && size.GPUs > perNode && size.GPUs%perNode != 0 {
			r.errorf("elastic", found.at["elastic"], "elastic: %d is not a multiple of gpus_per_node, which defaults to %d.", size.GPUs, perNode)
		}
	}
	members := g.Spec.GPUs / perNode
	if s := g.Spec.Topology.Segment; g.Spec.GPUsPerNode == 0 && s > 0 && members%s != 0 {
		r.errorf("segment", found.at["segment"], "segment: %d nodes do not divide the %d members.", s, members)
	}
	if at, given := exitRanges.at["member"]; given && members > 0 && g.Exit.Member >= members {
		r.errorf("member", at, "Member %d is out of range: the gang has %d, numbered from 0.", g.Exit.Member, members)
	}
}
