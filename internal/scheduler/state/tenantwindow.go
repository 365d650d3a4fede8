package state

import (
	"iter"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// WindowNodes holds the nodes of a window, as a list and as a set.
type WindowNodes struct {
	List []*cluster.Node
	Set  *cluster.Subset
}

var windowNodesMemo = NewMemoMap[string, WindowNodes](UntilNodes)

// NodesOf returns the nodes that a planned window covers.
func (e *Engine) NodesOf(w *contract.Window) WindowNodes {
	return windowNodesMemo.Get(e, w.Name, func() WindowNodes {
		list := slices.DeleteFunc(slices.Clone(e.Cluster.Nodes()), func(n *cluster.Node) bool { return !e.Windows.Covers(w, &n.Spec) })
		return WindowNodes{list, e.Cluster.SubsetOf(list)}
	})
}

// RunsIn yields each run that has a member on a window's nodes, once and in node order.
func (e *Engine) RunsIn(w *contract.Window) iter.Seq[*Run] {
	return func(yield func(*Run) bool) {
		nodes := e.NodesOf(w)
		inWindow := func(s *Seat) bool { return s != nil && nodes.Set.Has(s.Node) }
		for _, n := range nodes.List {
			for _, s := range e.Runs.ByNode[n] {
				isFirstSeat := s.Run != nil && s.Run.Seats[slices.IndexFunc(s.Run.Seats, inWindow)] == s
				if isFirstSeat && !yield(s.Run) {
					return
				}
			}
		}
	}
}

// ActiveTenantWindows yields the tenant windows that have begun.
func (e *Engine) ActiveTenantWindows() iter.Seq[*contract.Window] {
	return func(yield func(*contract.Window) bool) {
		for i := range e.Windows.Planned {
			if w := &e.Windows.Planned[i]; len(w.Tenants) > 0 && !w.From.After(e.Now) && !yield(w) {
				return
			}
		}
	}
}

// ReservedNodes counts the nodes that the active windows reserve for a tenant.
func (e *Engine) ReservedNodes(tenant string) (nodes int) {
	for w := range e.ActiveTenantWindows() {
		if w.Admits(tenant) {
			nodes += len(e.NodesOf(w).List)
		}
	}
	return nodes
}

// StandingOn returns a tenant's current standing on a node.
func (e *Engine) StandingOn(n *cluster.Node, tenant string) reservation.Standing {
	return e.Calendar.Timeline(n).StandingOf(tenant, e.Now.UnixNano())
}

// SpanUntil returns the span from now until end.
func (e *Engine) SpanUntil(end int64) reservation.Span {
	return reservation.Span{From: e.Now.UnixNano(), Until: end}
}
