package scheduler

import (
	"fmt"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// DefineSet creates or replaces a node set that Gang.Within can name. Changing a set never stops a running gang.
type DefineSet cluster.SubsetSpec

// UpdateSet edits the Nodes of a defined set. For an inverted set, Add excludes nodes.
type UpdateSet struct {
	Name   string   `json:"name"`
	Add    []string `json:"add,omitempty"`
	Remove []string `json:"remove,omitempty"`
}

// DeleteSet deletes a node set. Gangs that still name the set match no nodes.
type DeleteSet struct {
	Name string `json:"name"`
}

// Restrict replaces a gang's Within. For a running gang it applies to later resizes.
type Restrict struct {
	ID     gang.ID  `json:"id"`
	Within []string `json:"within,omitempty"`
}

func (ev DefineSet) apply(e *Engine) error {
	e.state.Cluster.DefineSubset(cluster.SubsetSpec(ev))
	e.handleNodesChange(true)
	return nil
}

func (ev UpdateSet) apply(e *Engine) error {
	if !e.state.Cluster.UpdateSubset(ev.Name, ev.Add, ev.Remove) {
		return fmt.Errorf("update node set %q: %w", ev.Name, ErrUnknown)
	}
	e.handleNodesChange(true)
	return nil
}

func (ev DeleteSet) apply(e *Engine) error {
	inUse := make(map[*cluster.Subset]bool)
	keep := func(size *placement.Size) {
		for _, s := range size.Within {
			inUse[s] = true
		}
	}
	for _, s := range e.state.Shapes.ByKey {
		keep(&s.Sizes[0])
	}
	for _, r := range e.state.Runs.ByEnd {
		keep(&r.Shape.Sizes[0])
	}
	for _, p := range e.state.Plans.All {
		keep(&p.Target.Size)
	}
	e.state.Cluster.DeleteSubset(ev.Name, inUse)
	e.handleNodesChange(true)
	return nil
}

func (ev Restrict) apply(e *Engine) error {
	within := e.state.Cluster.Subsets(ev.Within)
	if pending := e.state.Queue.ByID[ev.ID]; pending != nil {
		pending.Within = ev.Within
		e.state.Queue.Reshape(pending)
	} else if r := e.state.Runs.ByID[ev.ID]; r != nil {
		r.Shape = e.state.Shapes.Amend(r.Shape, func(size *placement.Request) { size.Within = within })
	} else {
		return fmt.Errorf("restrict gang %s: %w", ev.ID, ErrUnknown)
	}
	for _, p := range e.state.Plans.All {
		if p.Owner == ev.ID {
			p.Target.Size.Within = within // If the new sets exclude the plan's nodes, completePlans cancels the plan.
		}
	}
	e.state.Step.LostCapacity = true
	return nil
}
