// Package nodesets maintains the engine's node sets for the constraints of templates and gangs.
package nodesets

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// maxPlacements limits how many templates without gangs have their placement remembered.
	maxPlacements = 10_000
	// spareSets is how many unused node sets are kept.
	spareSets = 64
	// updateOp names the operation in error messages.
	updateOp = "update a node set"
)

// Constrained maintains one node set in the engine for each template in use, and one for each
// combination of constraints and volumes that gangs add. The sets list the excluded nodes, so a
// set that excludes none costs the engine nothing.
type Constrained struct {
	engine *feed.Engine

	nodes      map[string]*feasibility.Node // the nodes with GPUs, keyed by ID
	placements map[string]msg.TemplatePlacement
	sets       map[string]*Set // keyed by set name
}

// NewConstrained returns a Constrained without nodes or sets.
func NewConstrained(engine *feed.Engine) *Constrained {
	return &Constrained{
		engine: engine, nodes: make(map[string]*feasibility.Node), placements: make(map[string]msg.TemplatePlacement),
		sets: make(map[string]*Set),
	}
}

func templateSetName(template string) string { return "template/" + template }

func (t *Constrained) ofTemplate(name string) Restriction {
	return Restriction{templateSetName(name), name, t.placements[name].Requirements}
}

// Restrictions returns the restriction of a gang's template, followed by any restrictions of the gang itself and of its image.
func (t *Constrained) Restrictions(spec *gang.Spec) []Restriction {
	all := []Restriction{t.ofTemplate(spec.Template)}
	if name := OwnName(spec); name != "" {
		all = append(all, Restriction{Name: name, Requirements: spec.Overrides.Requirements()})
	}
	if runtime := spec.Runtime(); runtime != gang.NoRuntime {
		all = append(all, Restriction{Name: fmt.Sprint("runtime/", runtime), Requirements: feasibility.Requirements{Features: imageFeatures(runtime)}})
	}
	return all
}

// Requirements returns all of a gang's requirements for a node.
func (t *Constrained) Requirements(spec *gang.Spec) feasibility.Requirements {
	all := t.placements[spec.Template].Requirements
	ofGang := spec.Overrides.Requirements()
	all.Constraints = slices.Concat(all.Constraints, ofGang.Constraints)
	all.Volumes = slices.Concat(all.Volumes, ofGang.Volumes)
	all.Features = imageFeatures(spec.Runtime())
	return all
}

// SetsOf returns the names of a gang's node sets, which it defines on first use.
func (t *Constrained) SetsOf(spec *gang.Spec) (names []string) {
	for _, r := range t.Restrictions(spec) {
		names = append(names, r.Name)
		if t.sets[r.Name] == nil {
			t.define(r)
		}
	}
	return names
}

// PeekAll returns a gang's node sets without defining them in the engine.
func (t *Constrained) PeekAll(spec *gang.Spec) (sets Sets) {
	for _, r := range t.Restrictions(spec) {
		s := t.sets[r.Name]
		if s == nil {
			s = t.Build(r)
		}
		sets = append(sets, s)
	}
	return sets
}

// Update stores a template's placement, unless that of a newer version is known.
func (t *Constrained) Update(p msg.TemplatePlacement) {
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

func (t *Constrained) define(r Restriction) {
	t.sets[r.Name] = t.Build(r)
	t.engine.Report(t.sets[r.Name].Definition(), updateOp)
}

// Build evaluates a restriction without defining it in the engine.
func (t *Constrained) Build(r Restriction) *Set {
	s := &Set{Restriction: r, checker: r.Requirements.Compile(), unmet: make(map[string]string), reasons: make(map[string]int)}
	for id, n := range t.nodes {
		s.record(id, s.checker.Unmet(n))
	}
	return s
}

// SetNode evaluates a node against every set. Nil removes the node.
func (t *Constrained) SetNode(id string, n *feasibility.Node) {
	t.nodes[id] = n
	if n == nil {
		delete(t.nodes, id)
	}
	for _, name := range step.SortedKeys(t.sets) {
		s := t.sets[name]
		unmet := ""
		if n != nil {
			unmet = s.checker.Unmet(n)
		}
		if unmet == s.unmet[id] {
			continue
		}
		before := s.Excluding()
		s.record(id, unmet)
		switch {
		case s.Excluding() != before:
			t.engine.Report(s.Definition(), updateOp)
		case unmet == "":
			t.engine.Report(scheduler.UpdateSet{Name: name, Remove: []string{id}}, updateOp)
		default:
			t.engine.Report(scheduler.UpdateSet{Name: name, Add: []string{id}}, updateOp)
		}
	}
}

// Prune drops the unused sets, once there are more than spareSets. It keeps the sets for image runtimes.
func (t *Constrained) Prune(templates []string, own Own) {
	if len(t.sets) <= len(templates)+len(own)+spareSets {
		return
	}
	for _, name := range step.SortedKeys(t.sets) {
		if template := t.sets[name].Template; !slices.Contains(templates, template) && own[name] == nil && t.sets[name].Requirements.Features == nil {
			delete(t.sets, name)
			t.engine.Report(scheduler.DeleteSet{Name: name}, updateOp)
			if len(t.placements) > maxPlacements {
				delete(t.placements, template)
			}
		}
	}
}

// Node returns the properties of a node with GPUs, or nil.
func (t *Constrained) Node(id string) *feasibility.Node { return t.nodes[id] }

// NodeCount counts the nodes with GPUs.
func (t *Constrained) NodeCount() int { return len(t.nodes) }

// Placement returns the newest known placement of a template.
func (t *Constrained) Placement(template string) msg.TemplatePlacement { return t.placements[template] }

// TemplateSet returns the node set of a template, or nil if it is not defined.
func (t *Constrained) TemplateSet(name string) *Set { return t.sets[templateSetName(name)] }

// Restriction describes a node set.
type Restriction struct {
	Name         string
	Template     string // empty for a gang's own requirements
	Requirements feasibility.Requirements
}

// Set is a Restriction evaluated against the current nodes.
type Set struct {
	Restriction
	checker feasibility.Checker
	unmet   map[string]string // the requirement that excludes each node, keyed by node ID
	reasons map[string]int    // the number of nodes that each requirement excludes
}

// Definition returns the event that defines the set in the engine.
func (s *Set) Definition() scheduler.DefineSet {
	owner := "the gang"
	if s.Template != "" {
		owner = "template " + s.Template
	}
	return scheduler.DefineSet{Name: s.Name, Nodes: step.SortedKeys(s.unmet), Invert: true, Reason: fmt.Sprintf("nodes with %s's %s", owner, s.Excluding())}
}

func (s *Set) record(node, unmet string) {
	s.reasons[s.unmet[node]]--
	s.reasons[unmet]++
	maps.DeleteFunc(s.reasons, func(reason string, nodes int) bool { return reason == "" || nodes == 0 })
	s.unmet[node] = unmet
	if unmet == "" {
		delete(s.unmet, node)
	}
}

// Excluding lists the requirements that exclude nodes.
func (s *Set) Excluding() string {
	return step.Clip(strings.Join(step.SortedKeys(s.reasons), " and "))
}

// Unmet returns the requirement that excludes a node, or "".
func (s *Set) Unmet(node string) string { return s.unmet[node] }

// Excluded counts the nodes that the set excludes.
func (s *Set) Excluded() int { return len(s.unmet) }

// Sets is an intersection of node sets.
type Sets []*Set

// Has reports whether no set excludes a node.
func (all Sets) Has(node string) bool {
	return !slices.ContainsFunc(all, func(s *Set) bool { return s.unmet[node] != "" })
}
