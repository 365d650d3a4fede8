package reservation

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// Window is a maintenance window on one node. If it has Tenants, it reserves the node for them.
type Window struct {
	Span
	Tenants []string
}

// Access is what tenant windows need to know about a gang. The zero value describes a gang that no window admits, and
// that frees its GPUs exactly at its expected end.
type Access struct {
	// Tenant is the gang's tenant. It may be empty if no window admits that tenant.
	Tenant string
	// MinHold and MaxHold bound how long a window must expect the gang to hold its GPUs, whatever its expected run
	// time is. A MaxHold of 0 sets no bound.
	MinHold, MaxHold time.Duration
	// Borrows is set if the gang may start during another tenant's window.
	Borrows bool
}

// Settled returns the access without Borrows. It applies to reservations and moves, which must not count on GPUs that
// an admitted gang may take at any time.
func (a Access) Settled() Access {
	a.Borrows = false
	return a
}

// hold returns how long a gang with the given expected run time counts as holding its GPUs.
func (a Access) hold(duration time.Duration) time.Duration {
	hold := max(duration, a.MinHold)
	if a.MaxHold > 0 {
		return min(hold, a.MaxHold)
	}
	return hold
}

// stay is a gang's use of GPUs for a duration, from a start that is yet to be chosen.
type stay struct {
	access   Access
	duration time.Duration
	// overrun is how much longer than duration other gangs' reservations must assume the stay to last.
	overrun time.Duration
}

// stayOf returns a gang's stay with the given expected duration.
func stayOf(a Access, t placement.Timing, duration time.Duration) stay {
	expectedEnd := After(t.Now.UnixNano(), duration)
	return stay{a.Settled(), duration, time.Duration(t.AssumedEnd(expectedEnd) - expectedEnd)}
}

// closedTo returns the span that a stay must not overlap. It reports false if the window admits the gang. The span
// begins earlier than the window for a gang that may hold its GPUs beyond the stay, and later for one that can yield.
func (w *Window) closedTo(s stay) (Span, bool) {
	switch {
	case len(w.Tenants) == 0:
		return w.Span, true
	case slices.Contains(w.Tenants, s.access.Tenant):
		return Span{}, false
	}
	return Span{w.From + int64(s.duration-s.access.hold(s.duration)), w.Until}, true
}

// RulesOut reports whether the window keeps a gang from running on its node during a span. An ordinary window also
// rules out every span after it.
func (w *Window) RulesOut(a Access, run Span) bool {
	switch {
	case len(w.Tenants) == 0:
		return w.From < run.Until
	case slices.Contains(w.Tenants, a.Tenant), run.From >= w.Until:
		return false
	case run.From >= w.From:
		return !a.Borrows
	}
	return w.From < After(run.From, a.hold(time.Duration(run.Until-run.From)))
}

// SetWindows replaces a node's windows, which are ordered by start. They are its upcoming windows and its active
// tenant windows.
func (cal *Calendar) SetWindows(tl *Timeline, windows []Window) {
	tl.windows = windows
	at := slices.Index(cal.withWindows, tl)
	switch {
	case at < 0 && len(tl.windows) > 0:
		cal.withWindows = append(cal.withWindows, tl)
	case at >= 0 && len(tl.windows) == 0:
		cal.withWindows = slices.Delete(cal.withWindows, at, at+1)
	}
}

// Windows lists the node's upcoming windows and its active tenant windows, sorted by start.
func (tl *Timeline) Windows() []Window { return tl.windows }

// HitsWindow reports whether a window on any node of a placement rules out a gang's run.
func HitsWindow(holds []Hold, a Access, run Span) bool {
	return slices.ContainsFunc(holds, func(h Hold) bool { return h.Timeline.HitsWindow(a, run) })
}

// HitsWindow reports whether a window on the node rules out a gang's run.
func (tl *Timeline) HitsWindow(a Access, run Span) bool {
	for i := range tl.windows {
		if tl.windows[i].RulesOut(a, run) {
			return true
		}
	}
	return false
}

// NextMaintenance returns when the node's next ordinary window begins, or Never.
func (tl *Timeline) NextMaintenance() int64 {
	for _, w := range tl.windows {
		if len(w.Tenants) == 0 {
			return w.From
		}
	}
	return Never
}

// Standing is a tenant's position on a node.
type Standing int

// A node is Unreserved, reserved for the tenant (Admitted), or reserved only for other tenants (Excluded).
const (
	Unreserved Standing = iota
	Admitted
	Excluded
)

// StandingOf returns a tenant's standing under the node's tenant windows that begin by a time.
func (tl *Timeline) StandingOf(tenant string, by int64) Standing {
	standing := Unreserved
	for _, w := range tl.windows {
		switch {
		case len(w.Tenants) == 0 || w.From > by:
		case slices.Contains(w.Tenants, tenant):
			return Admitted
		default:
			standing = Excluded
		}
	}
	return standing
}

// HideWindows marks the free GPUs of the nodes whose windows rule out a gang's run as allocated. Call it within a
// cluster trial.
func (cal *Calendar) HideWindows(a Access, run Span) {
	cal.HideWindowsWhere(func(tl *Timeline) bool { return tl.HitsWindow(a, run) })
}

// HideWindowsWhere marks the free GPUs of the matching nodes that have windows as allocated. Call it within a cluster
// trial.
func (cal *Calendar) HideWindowsWhere(match func(*Timeline) bool) {
	for _, tl := range cal.withWindows {
		if free := tl.Node.Free(); free != 0 && match(tl) {
			cal.cluster.Allocate(tl.Node, free, gang.Need{})
		}
	}
}

// NodesWhere returns the set of the matching nodes that have windows.
func (cal *Calendar) NodesWhere(match func(*Timeline) bool) *cluster.Subset {
	var nodes []*cluster.Node
	for _, tl := range cal.withWindows {
		if match(tl) {
			nodes = append(nodes, tl.Node)
		}
	}
	return cal.cluster.SubsetOf(nodes)
}
