package scheduler

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// DefineSet creates or replaces a node set that Gang.Within can name. No change to a
// set stops a running gang.
type DefineSet cluster.SubsetSpec

// UpdateSet edits the Nodes of a defined set. For an inverted set, Add excludes nodes.
type UpdateSet struct {
	Name   string   `json:"name"`
	Add    []string `json:"add,omitempty"`
	Remove []string `json:"remove,omitempty"`
}

// DeleteSet forgets a set. Gangs that still name it have no nodes.
type DeleteSet struct {
	Name string `json:"name"`
}

// Restrict replaces a gang's Within. For a running gang it applies to later resizes.
type Restrict struct {
	ID     gang.ID  `json:"id"`
	Within []string `json:"within,omitempty"`
}

func (ev DefineSet) apply(e *Engine) error {
	e.cluster.DefineSubset(cluster.SubsetSpec(ev))
	e.setsChanged()
	return nil
}

func (ev UpdateSet) apply(e *Engine) error {
	if !e.cluster.UpdateSubset(ev.Name, ev.Add, ev.Remove) {
		return fmt.Errorf("update node set %q: %w", ev.Name, ErrUnknown)
	}
	e.setsChanged()
	return nil
}

func (ev DeleteSet) apply(e *Engine) error {
	inUse := make(map[*cluster.Subset]bool)
	keep := func(z *placement.Size) {
		for _, s := range z.Within {
			inUse[s] = true
		}
	}
	for _, s := range e.shapes {
		keep(&s.sizes[0])
	}
	for _, r := range e.ends {
		keep(&r.shape.sizes[0])
	}
	for _, p := range e.plans {
		keep(&p.found.Size)
	}
	e.cluster.DeleteSubset(ev.Name, inUse)
	e.setsChanged()
	return nil
}

func (ev Restrict) apply(e *Engine) error {
	w, r := e.waiting[ev.ID], e.runs[ev.ID]
	if w == nil && r == nil {
		return fmt.Errorf("restrict gang %s: %w", ev.ID, ErrUnknown)
	}
	within := e.cluster.Subsets(ev.Within)
	if w != nil {
		w.Within, w.Accepted = ev.Within, true
		e.reshape(w)
	} else {
		private := *r.shape
		private.sizes, private.gangs, private.users, private.classes, private.futile = slices.Clone(private.sizes), 0, 0, nil, nil
		for i := range private.sizes {
			private.sizes[i].Within = within
		}
		e.use(&private)
		e.disuse(r.shape)
		r.shape = &private
	}
	for _, p := range e.plans {
		if p.owner == ev.ID {
			p.found.Size.Within = within // honourPlans calls it off if that excludes its nodes
		}
	}
	e.called++
	e.lessRoom = true
	return nil
}

// setsChanged invalidates what is cached about where shapes fit.
func (e *Engine) setsChanged() {
	e.room++
	e.fleet++
	e.lessRoom = true
}

// excluded reports whether a restricted shape could not run even on an idle cluster.
// Such gangs must neither reserve, preempt nor evict weights.
func (e *Engine) excluded(s *shape) bool {
	if !s.sizes[0].Within.Restricts() {
		return false
	}
	if s.tried != e.fleet {
		s.tried, s.stuck = e.fleet, e.stuckNow(s)
	}
	return s.stuck
}

// restriction describes the sets that exclude nodes, as the end of a phrase.
func (e *Engine) restriction(within cluster.Subsets) string {
	var parts []string
	for _, s := range within {
		if s.Excludes() == 0 {
			continue
		}
		members, total := 0, 0
		for _, n := range e.cluster.Nodes() {
			if len(n.GPUs) > 0 {
				members, total = members+btoi(s.Has(n)), total+1
			}
		}
		parts = append(parts, fmt.Sprintf("%s (%d of %s)", s, members, nodes(total)))
	}
	if len(parts) == 0 {
		return ""
	}
	return ", restricted to " + strings.Join(parts, " and to ")
}
