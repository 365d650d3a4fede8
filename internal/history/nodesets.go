package history

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// nodeSets returns the names of the node sets that restrict a gang, and the definitions of those that are new.
func (c *Converter) nodeSets(spec *gang.Spec) (names []string, definitions []Line) {
	restrict := func(name string, evaluate func() cluster.SubsetSpec) {
		if _, known := c.exported[name]; !known {
			set := evaluate()
			set.Name = name
			c.exported[name] = !set.Invert || len(set.Nodes) > 0
			if c.exported[name] {
				definitions = append(definitions, Line{Set: &set})
			}
		}
		if c.exported[name] {
			names = append(names, name)
		}
	}
	restrict("template/"+spec.Template, func() cluster.SubsetSpec { return c.meeting(c.setup.Templates[spec.Template]) })
	if key := spec.Overrides.RequirementsKey(); key != "" {
		restrict("gang/"+key, func() cluster.SubsetSpec { return c.meeting(spec.Overrides.Requirements()) })
	}
	if len(spec.Nodes) > 0 {
		restrict(fmt.Sprintf("nodes/%q", spec.Nodes), func() cluster.SubsetSpec { return c.named(spec.Nodes) })
	}
	return names, definitions
}

// meeting returns the set of the nodes that meet requirements. It lists the others, so it includes new nodes.
func (c *Converter) meeting(r feasibility.Requirements) cluster.SubsetSpec {
	set := cluster.SubsetSpec{Invert: true}
	checker := r.Compile()
	for _, n := range c.setup.Nodes {
		if n.Properties != nil && checker.Unmet(n.Properties) != "" {
			set.Nodes = append(set.Nodes, n.ID)
		}
	}
	return set
}

func (c *Converter) named(names []string) (set cluster.SubsetSpec) {
	for _, n := range c.setup.Nodes {
		if slices.Contains(names, n.Name) {
			set.Nodes = append(set.Nodes, n.ID)
		}
	}
	return set
}
