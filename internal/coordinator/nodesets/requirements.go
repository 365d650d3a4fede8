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

// Templates returns the sorted names of the templates whose placement is known.
func (c *Constrained) Templates() []string { return slices.Sorted(maps.Keys(c.placements)) }

// TemplateRequirements returns what each of those templates requires of a node.
func (c *Constrained) TemplateRequirements() map[string]feasibility.Requirements {
	out := make(map[string]feasibility.Requirements, len(c.placements))
	for name, p := range c.placements {
		out[name] = p.Requirements
	}
	return out
}

func templateSetName(template string) string { return "template/" + template }

func (c *Constrained) ofTemplate(name string) Restriction {
	return Restriction{templateSetName(name), name, c.placements[name].Requirements}
}

// Restrictions returns the restriction of a gang's template, followed by any restrictions of the gang itself and of its image.
func (c *Constrained) Restrictions(spec *gang.Spec) []Restriction {
	all := []Restriction{c.ofTemplate(spec.Template)}
	if name := OwnName(spec); name != "" {
		all = append(all, Restriction{Name: name, Requirements: spec.Overrides.Requirements()})
	}
	if runtime := spec.Runtime(); runtime != gang.NoRuntime {
		all = append(all, Restriction{Name: fmt.Sprint("runtime/", runtime), Requirements: feasibility.Requirements{Features: imageFeatures(runtime)}})
	}
	return all
}

// Requirements returns all of a gang's requirements for a node.
func (c *Constrained) Requirements(spec *gang.Spec) feasibility.Requirements {
	all := c.placements[spec.Template].Requirements
	ofGang := spec.Overrides.Requirements()
	all.Constraints = slices.Concat(all.Constraints, ofGang.Constraints)
	all.Volumes = slices.Concat(all.Volumes, ofGang.Volumes)
	all.Features = imageFeatures(spec.Runtime())
	return all
}

// SetsOf returns the names of a gang's node sets, which it defines on first use.
func (c *Constrained) SetsOf(spec *gang.Spec) (names []string) {
	for _, r := range c.Restrictions(spec) {
		names = append(names, r.Name)
		if c.sets[r.Name] == nil {
			c.define(r)
		}
	}
	return names
}

// PeekAll returns a gang's node sets without defining them in the engine.
func (c *Constrained) PeekAll(spec *gang.Spec) (sets Sets) {
	for _, r := range c.Restrictions(spec) {
		s := c.sets[r.Name]
		if s == nil {
			s = c.Build(r)
		}
		sets = append(sets, s)
	}
	return sets
}

// Update stores a template's placement, unless that of a newer version is known.
func (c *Constrained) Update(p msg.TemplatePlacement) {
	old, known := c.placements[p.Name]
	used := c.sets[templateSetName(p.Name)] != nil
	if known && old.Version >= p.Version || !known && !used && len(c.placements) >= maxPlacements {
		return
	}
	c.placements[p.Name] = p
	if used {
		c.define(c.ofTemplate(p.Name))
	}
}

func (c *Constrained) define(r Restriction) {
	c.sets[r.Name] = c.Build(r)
	c.engine.Report(c.sets[r.Name].Definition(), updateOp)
}

// Build evaluates a restriction without defining it in the engine.
func (c *Constrained) Build(r Restriction) *Set {
	s := &Set{Restriction: r, checker: r.Requirements.Compile(), unmet: make(map[string]string), reasons: make(map[string]int)}
	for id, n := range c.nodes {
		s.record(id, s.checker.Unmet(n))
	}
	return s
}

// SetNode evaluates a node against every set. Nil removes the node.
func (c *Constrained) SetNode(id string, n *feasibility.Node) {
	c.nodes[id] = n
	if n == nil {
		delete(c.nodes, id)
	}
	for _, name := range step.SortedKeys(c.sets) {
		s := c.sets[name]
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
			c.engine.Report(s.Definition(), updateOp)
		case unmet == "":
			c.engine.Report(scheduler.UpdateSet{Name: name, Remove: []string{id}}, updateOp)
		default:
			c.engine.Report(scheduler.UpdateSet{Name: name, Add: []string{id}}, updateOp)
		}
	}
}

// Prune drops the unused sets, once there are more than spareSets. It keeps the sets for image runtimes.
func (c *Constrained) Prune(templates []string, own Own) {
	if len(c.sets) <= len(templates)+len(own)+spareSets {
		return
	}
	for _, name := range step.SortedKeys(c.sets) {
		if template := c.sets[name].Template; !slices.Contains(templates, template) && own[name] == nil && c.sets[name].Requirements.Features == nil {
			delete(c.sets, name)
			c.engine.Report(scheduler.DeleteSet{Name: name}, updateOp)
			if len(c.placements) > maxPlacements {
				delete(c.placements, template)
			}
		}
	}
}

// Node returns the properties of a node with GPUs, or nil.
func (c *Constrained) Node(id string) *feasibility.Node { return c.nodes[id] }

// NodeCount counts the nodes with GPUs.
func (c *Constrained) NodeCount() int { return len(c.nodes) }

// Placement returns the newest known placement of a template.
func (c *Constrained) Placement(template string) msg.TemplatePlacement { return c.placements[template] }

// TemplateSet returns the node set of a template, or nil if it is not defined.
func (c *Constrained) TemplateSet(name string) *Set { return c.sets[templateSetName(name)] }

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
