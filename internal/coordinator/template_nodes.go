package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// maxPlacements bounds the templates without gangs whose placement is remembered.
	maxPlacements = 10_000
	// spareSets is how many node sets are kept without gangs.
	spareSets = 64
)

// TemplatePlacement is where the members of one version of a template can run.
type TemplatePlacement struct {
	Name         string
	Version      uint64
	Need         gang.Need
	Requirements feasibility.Requirements
}

func (TemplatePlacement) input() {}

// templateNodes maintains one node set in the engine for each template in use, and one for each
// combination of constraints and volumes that gangs add. The sets list the excluded nodes, so a
// set that excludes none costs the engine nothing.
type templateNodes struct {
	env        *env
	nodes      map[string]*feasibility.Node // those with GPUs, by ID
	placements map[string]TemplatePlacement
	sets       map[string]*requirementSet // by name
}

// restriction describes a node set.
type restriction struct {
	name         string
	template     string // empty for a gang's own requirements
	requirements feasibility.Requirements
}

type requirementSet struct {
	restriction
	checker feasibility.Checker
	unmet   map[string]string // the requirement that excludes a node, by node ID
	reasons map[string]int    // the number of nodes that each requirement excludes
}

func newTemplateNodes(e *env) *templateNodes {
	return &templateNodes{
		env: e, nodes: make(map[string]*feasibility.Node),
		placements: make(map[string]TemplatePlacement), sets: make(map[string]*requirementSet),
	}
}

func templateSetName(template string) string { return "template/" + template }

func (t *templateNodes) ofTemplate(name string) restriction {
	return restriction{templateSetName(name), name, t.placements[name].Requirements}
}

// restrictions returns that of a gang's template, and then any of its own.
func (t *templateNodes) restrictions(spec *gang.Spec) []restriction {
	all := []restriction{t.ofTemplate(spec.Template)}
	if name := ownSetName(spec); name != "" {
		all = append(all, restriction{name: name, requirements: spec.Overrides.Requirements()})
	}
	return all
}

// requirements returns all that a gang needs of a node.
func (t *templateNodes) requirements(spec *gang.Spec) feasibility.Requirements {
	r, own := t.placements[spec.Template].Requirements, spec.Overrides.Requirements()
	r.Constraints, r.Volumes = slices.Concat(r.Constraints, own.Constraints), slices.Concat(r.Volumes, own.Volumes)
	return r
}

// setsOf returns the names of a gang's node sets, which it defines on first use.
func (t *templateNodes) setsOf(spec *gang.Spec) (names []string) {
	for _, r := range t.restrictions(spec) {
		if names = append(names, r.name); t.sets[r.name] == nil {
			t.define(r)
		}
	}
	return names
}

// peek returns a set without defining it.
func (t *templateNodes) peek(r restriction) *requirementSet {
	if s := t.sets[r.name]; s != nil {
		return s
	}
	return t.build(r)
}

func (t *templateNodes) peekAll(spec *gang.Spec) (sets requirementSets) {
	for _, r := range t.restrictions(spec) {
		sets = append(sets, t.peek(r))
	}
	return sets
}

type requirementSets []*requirementSet

func (all requirementSets) has(node string) bool {
	return !slices.ContainsFunc(all, func(s *requirementSet) bool { return s.unmet[node] != "" })
}

// update adopts a placement unless a newer one is known.
func (t *templateNodes) update(p TemplatePlacement) {
	old, known := t.placements[p.Name]
	used := t.sets[templateSetName(p.Name)] != nil
	if known && old.Version >= p.Version || !known && !used && len(t.placements) >= maxPlacements {
		return
	}
	t.placements[p.Name] = p
	if used {
		t.define(t.ofTemplate(p.Name))
	}
}

// prepare applies the template that was read for a submission, which may be ahead of Nomad's
// events. It derives a missing gpus_per_node from the nodes that the gang may use.
func (t *templateNodes) prepare(spec *gang.Spec, read Template) {
	if read.Requirements == nil {
		return
	}
	t.setsOf(&gang.Spec{Template: spec.Template}) // the gang's own set waits until it is accepted
	t.update(TemplatePlacement{Name: spec.Template, Version: read.Version, Need: read.Need, Requirements: *read.Requirements})
	if spec.GPUsPerNode == 0 {
		t.derivePerNode(spec, t.peekAll(spec))
	}
}

func (t *templateNodes) derivePerNode(spec *gang.Spec, sets requirementSets) {
	largest, restricted := t.env.pools.admission.largestPoolNode(spec)
	restricted = restricted || slices.ContainsFunc(sets, func(s *requirementSet) bool { return len(s.unmet) > 0 })
	if !restricted || spec.GPUsPerNode > 0 {
		return
	}
	for _, n := range t.env.engine.Cluster().Nodes() {
		if sets.has(n.ID) && gang.GPUMatches(spec.GPU, n.Model) {
			largest = max(largest, len(n.GPUs))
		}
	}
	spec.GPUsPerNode = spec.PerNode(largest)
}

func (t *templateNodes) define(r restriction) {
	t.sets[r.name] = t.build(r)
	t.tell(t.sets[r.name].definition())
}

func (t *templateNodes) build(r restriction) *requirementSet {
	s := &requirementSet{restriction: r, checker: r.requirements.Compile(), unmet: make(map[string]string), reasons: make(map[string]int)}
	for id, n := range t.nodes {
		s.record(id, s.checker.Unmet(n))
	}
	return s
}

func (s *requirementSet) definition() scheduler.DefineSet {
	owner := "the gang"
	if s.template != "" {
		owner = "template " + s.template
	}
	return scheduler.DefineSet{Name: s.name, Nodes: sortedIDs(s.unmet), Invert: true, Reason: fmt.Sprintf("nodes with %s's %s", owner, s.excluding())}
}

func (t *templateNodes) tell(ev scheduler.Event) {
	if err := t.env.engine.tell(ev); err != nil {
		t.env.fault("update a node set: %w", err)
	}
}

// setNode evaluates a node against every set. Nil removes the node.
func (t *templateNodes) setNode(id string, n *feasibility.Node) {
	if t.nodes[id] = n; n == nil {
		delete(t.nodes, id)
	}
	for _, name := range sortedIDs(t.sets) {
		s, unmet := t.sets[name], ""
		if n != nil {
			unmet = s.checker.Unmet(n)
		}
		if unmet == s.unmet[id] {
			continue
		}
		before := s.excluding()
		s.record(id, unmet)
		switch {
		case s.excluding() != before:
			t.tell(s.definition())
		case unmet == "":
			t.tell(scheduler.UpdateSet{Name: name, Remove: []string{id}})
		default:
			t.tell(scheduler.UpdateSet{Name: name, Add: []string{id}})
		}
	}
}

// prune drops the sets without gangs, once there are many.
func (t *templateNodes) prune(gangs *gangTable) {
	if len(t.sets) <= len(gangs.templates)+len(gangs.ownSets)+spareSets {
		return
	}
	for _, name := range sortedIDs(t.sets) {
		if template := t.sets[name].template; gangs.templates[template] == nil && gangs.ownSets[name] == nil {
			delete(t.sets, name)
			t.tell(scheduler.DeleteSet{Name: name})
			if len(t.placements) > maxPlacements {
				delete(t.placements, template)
			}
		}
	}
}

func (s *requirementSet) record(node, unmet string) {
	s.reasons[s.unmet[node]]--
	s.reasons[unmet]++
	maps.DeleteFunc(s.reasons, func(reason string, nodes int) bool { return reason == "" || nodes == 0 })
	if s.unmet[node] = unmet; unmet == "" {
		delete(s.unmet, node)
	}
}

// excluding lists the requirements that exclude nodes.
func (s *requirementSet) excluding() string {
	return clip(strings.Join(sortedIDs(s.reasons), " and "))
}

// constraintConditions reports templates that allow fewer nodes than their queued gangs need.
func (v View) constraintConditions() (out []gang.Condition) {
	t := v.core.templateNodes
	stuck := make(map[string]affected)
	for _, g := range v.core.gangs.all() {
		s := t.sets[templateSetName(g.rec.Template)]
		if g.rec.State == gang.Queued && s != nil && len(s.unmet) > 0 && (len(t.nodes)-len(s.unmet))*g.rec.PerNode < g.smallestSize() {
			stuck[g.rec.Template] = stuck[g.rec.Template].with(g)
		}
	}
	for _, template := range sortedIDs(stuck) {
		if len(v.core.pools.allowedPools(t.placements[template].Requirements)) > 0 {
			continue // more nodes can be ordered
		}
		s := t.sets[templateSetName(template)]
		out = append(out, gang.Condition{
			Where: "nomad",
			Problem: fmt.Sprintf("%d of %d nodes meet template %s's %s, too few for queued %s",
				len(t.nodes)-len(s.unmet), len(t.nodes), template, s.excluding(), stuck[template]),
			Remedy: "correct the template or the nodes, or cancel the gangs; other gangs are not affected",
		})
	}
	return out
}
