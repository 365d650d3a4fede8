package scheduler

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// WindowObstacles lists the runs that may still be on a tenant window's nodes when it begins, and cannot leave without
// a large loss. Those that are not preemptible come first, and then those with the most unsaved work. now must not be
// before the last event.
func (e *Engine) WindowObstacles(name string, now time.Time) (out []client.WindowObstacle) {
	at := slices.IndexFunc(e.state.Windows.Planned, func(w Window) bool { return w.Name == name && len(w.Tenants) > 0 })
	if at < 0 {
		return nil
	}
	w := &e.state.Windows.Planned[at]
	nodes := e.state.NodesOf(w)
	for r := range e.state.RunsIn(w) {
		if !protect.Obstructs(e.state, r, w, now) {
			continue
		}
		o := client.WindowObstacle{
			ID: string(r.ID), Name: r.Spec.Name, Tenant: r.Spec.Tenant, Preemptible: !r.Spec.Pinned, UnsavedMillis: r.UnsavedTime(now).Milliseconds(),
		}
		if !r.EndIsGuessed(now) {
			o.End = r.End.UnixMilli()
		}
		for _, s := range r.Seats {
			if s != nil && nodes.Set.Has(s.Node) {
				o.GPUs += s.GPUs.Count()
			}
		}
		out = append(out, o)
	}
	slices.SortFunc(out, func(a, b client.WindowObstacle) int {
		return cmp.Or(btoi(a.Preemptible)-btoi(b.Preemptible), cmp.Compare(b.UnsavedMillis, a.UnsavedMillis), cmp.Compare(a.ID, b.ID))
	})
	return out
}

// WindowCovers reports whether a window, planned or not, applies to a node.
func (e *Engine) WindowCovers(w *Window, n *cluster.Node) bool {
	return e.state.Windows.Covers(w, &n.Spec)
}

// ReservedFor lists, sorted, the tenants for which the active windows reserve a node.
func (e *Engine) ReservedFor(n *cluster.Node) (tenants []string) {
	for w := range e.state.ActiveTenantWindows() {
		if e.state.NodesOf(w).Set.Has(n) {
			tenants = append(tenants, w.Tenants...)
		}
	}
	slices.Sort(tenants)
	return slices.Compact(tenants)
}

// IsBooked reports whether a tenant window, active or upcoming, depends on a node. A window for the whole cluster does
// not, because it applies to whatever nodes there are.
func (e *Engine) IsBooked(n *cluster.Node) bool {
	for i := range e.state.Windows.Planned {
		if w := &e.state.Windows.Planned[i]; len(w.Tenants) > 0 && !w.CoversCluster() && e.state.NodesOf(w).Set.Has(n) {
			return true
		}
	}
	return false
}

// Exclusion describes the tenant windows that keep a gang from starting on their nodes now.
type Exclusion struct {
	// Key is equal for gangs that the same windows exclude.
	Key string
	// Everywhere is set if one of the windows covers the whole cluster, including nodes that join it.
	Everywhere bool
	nodes      []*cluster.Subset
}

// Has reports whether the gang is excluded from a node.
func (x *Exclusion) Has(n *cluster.Node) bool {
	return slices.ContainsFunc(x.nodes, func(set *cluster.Subset) bool { return set.Has(n) })
}

// exclusionOf returns the exclusion of a gang that would run for a duration from now.
func (e *Engine) exclusionOf(pending *state.Pending, now time.Time, duration time.Duration) (x Exclusion) {
	if len(e.state.Windows.Tenants) == 0 {
		return x
	}
	access := protect.AccessOf(e.state, pending)
	run := reservation.Span{From: now.UnixNano(), Until: now.Add(duration).UnixNano()}
	for i := range e.state.Windows.Planned {
		w := &e.state.Windows.Planned[i]
		if inCalendar := state.InCalendar(w); len(w.Tenants) > 0 && inCalendar.RulesOut(access, run) {
			x.Key += w.Name + " "
			x.Everywhere = x.Everywhere || w.CoversCluster()
			x.nodes = append(x.nodes, e.state.NodesOf(w).Set)
		}
	}
	return x
}

// Tenants lists, sorted, the tenants that are configured, or have gangs or recent usage.
func (e *Engine) Tenants() []string { return slices.Sorted(maps.Keys(e.state.Ledger.Accounts())) }
