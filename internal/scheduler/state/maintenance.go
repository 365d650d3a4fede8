package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// Maintenance holds the maintenance windows.
type Maintenance struct {
	cluster  *cluster.Cluster
	calendar *reservation.Calendar
	Planned  []contract.Window // sorted by start time
	// NextChange is when a window next begins or ends.
	NextChange time.Time
	// Tenants lists, sorted, the tenants that any planned window admits.
	Tenants []string
	// Closed holds the reported state of the nodes that are in an ordinary window, keyed by node ID.
	Closed map[string]*cluster.Spec
}

func newMaintenance(c *cluster.Cluster, cal *reservation.Calendar) *Maintenance {
	return &Maintenance{cluster: c, calendar: cal, Closed: make(map[string]*cluster.Spec)}
}

// Expire drops the windows that have ended, and reports whether any has begun or ended.
func (m *Maintenance) Expire(now time.Time) bool {
	if len(m.Planned) == 0 || now.Before(m.NextChange) {
		return false
	}
	m.Planned = slices.DeleteFunc(m.Planned, func(w contract.Window) bool { return !w.Until.After(now) })
	return true
}

// Refresh updates NextChange and Tenants.
func (m *Maintenance) Refresh(now time.Time) {
	next := Wakeup{Now: now}
	var tenants []string
	for _, w := range m.Planned {
		next.Add(w.From)
		next.Add(w.Until)
		tenants = append(tenants, w.Tenants...)
	}
	m.NextChange = next.At
	slices.Sort(tenants)
	m.Tenants = slices.Compact(tenants)
}

// RemoveNode drops the state of a node that has left the cluster.
func (m *Maintenance) RemoveNode(id string) { delete(m.Closed, id) }

// Observed returns a node as it was reported, without the effect of windows.
func (m *Maintenance) Observed(n *cluster.Node) cluster.Spec {
	if s := m.Closed[n.ID]; s != nil {
		return *s
	}
	return n.Spec
}

// Overlay marks an observed node as draining if it is in an ordinary window.
func (m *Maintenance) Overlay(s cluster.Spec, now time.Time) cluster.Spec {
	w := m.Active(&s, now)
	if w == nil {
		delete(m.Closed, s.ID)
		return s
	}
	m.Closed[s.ID] = new(s)
	s.Schedulable = false
	s.Draining = true
	if s.Why == "" {
		s.State = client.NodeMaintenance
		s.Why = fmt.Sprintf("maintenance window %s, until %s", w.Name, w.Until.UTC().Format("2006-01-02 15:04 UTC"))
	}
	return s
}

// Covers reports whether a window applies to a node.
func (m *Maintenance) Covers(w *contract.Window, s *cluster.Spec) bool {
	if slices.Contains(w.Nodes, s.ID) {
		return true
	}
	if w.Level == "" {
		return len(w.Nodes) == 0
	}
	at, known := m.cluster.Level(w.Level)
	return known && at < len(s.Domains) && s.Domains[at] == w.Domain
}

// Active returns the ordinary window that a node is in, or nil.
func (m *Maintenance) Active(s *cluster.Spec, now time.Time) *contract.Window {
	for i := range m.Planned {
		if w := &m.Planned[i]; len(w.Tenants) == 0 && !w.From.After(now) && m.Covers(w, s) {
			return w
		}
	}
	return nil
}

// Upcoming lists a node's future windows and its active tenant windows, sorted by start time.
func (m *Maintenance) Upcoming(n *cluster.Node, now time.Time) (out []*contract.Window) {
	for i := range m.Planned {
		if w := &m.Planned[i]; (w.From.After(now) || len(w.Tenants) > 0) && m.Covers(w, &n.Spec) {
			out = append(out, w)
		}
	}
	return out
}

// Schedule enters a node's Upcoming windows in the calendar.
func (m *Maintenance) Schedule(n *cluster.Node, now time.Time) {
	var windows []reservation.Window
	for _, w := range m.Upcoming(n, now) {
		windows = append(windows, InCalendar(w))
	}
	m.calendar.SetWindows(m.calendar.Timeline(n), windows)
}

// InCalendar converts a window to the calendar's form.
func InCalendar(w *contract.Window) reservation.Window {
	return reservation.Window{Span: reservation.Span{From: w.From.UnixNano(), Until: w.Until.UnixNano()}, Tenants: w.Tenants}
}

// MustLeave reports whether a node's gangs must move elsewhere.
func MustLeave(n *cluster.Node) bool { return n.Draining || !n.GoneAt.IsZero() }
