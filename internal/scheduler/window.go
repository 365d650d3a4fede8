package scheduler

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// Window is a time in which nodes are out of use, known ahead: a maintenance
// window. What would run into it does not start there; from its beginning to its
// end the nodes take nothing, and are left by those that can save their state.
type Window struct {
	Name  string    `json:"name"`
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
	// Nodes are IDs. Level and Domain name all nodes of a domain, those that come
	// later too. Without either it is of the whole cluster.
	Nodes  []string `json:"nodes,omitempty"`
	Level  string   `json:"level,omitempty"`
	Domain string   `json:"domain,omitempty"`
}

// WindowSet: a window is planned. It replaces the one that has its name.
type WindowSet struct {
	Window Window `json:"window"`
}

// WindowGone: a window is called off. One that is over goes by itself.
type WindowGone struct {
	Name string `json:"name"`
}

// MaxWindows bounds the windows that are planned.
const MaxWindows = 100

func (ev WindowSet) apply(e *Engine) error {
	w, m := ev.Window, e.windows
	refuse := func(text string, args ...any) error {
		return fmt.Errorf("plan maintenance window %q: "+text, append([]any{w.Name}, args...)...)
	}
	others := slices.DeleteFunc(slices.Clone(m.planned), func(o Window) bool { return o.Name == w.Name })
	switch _, known := e.cluster.Level(w.Level); {
	case !w.Until.After(w.From):
		return refuse("it ends at %s, and begins at %s", w.Until.Format(time.RFC3339), w.From.Format(time.RFC3339))
	case !w.Until.After(e.now):
		return refuse("it was over at %s", w.Until.Format(time.RFC3339))
	case w.Level != "" && !known:
		return refuse("the cluster has no level %q", w.Level)
	case len(others) >= MaxWindows:
		return refuse("there are %d already, and may be no more", MaxWindows)
	}
	m.planned = append(others, w)
	slices.SortFunc(m.planned, func(a, b Window) int { return cmp.Or(a.From.Compare(b.From), cmp.Compare(a.Name, b.Name)) })
	return e.applyWindows()
}

func (ev WindowGone) apply(e *Engine) error {
	m := e.windows
	at := slices.IndexFunc(m.planned, func(o Window) bool { return o.Name == ev.Name })
	if at < 0 {
		return fmt.Errorf("call maintenance window %q off: %w", ev.Name, ErrUnknown)
	}
	m.planned = slices.Delete(m.planned, at, at+1)
	return e.applyWindows()
}

// applyWindows updates every node after a window was added or removed, began or ended.
func (e *Engine) applyWindows() error {
	m := e.windows
	m.findNextChange(e.now)
	var refused []error
	for _, n := range slices.Clone(e.cluster.Nodes()) {
		if spec := m.observed(n); m.active(&spec, e.now) != nil || m.closed[n.ID] != nil {
			refused = append(refused, NodeSet{spec}.apply(e))
		} else {
			m.schedule(n, e.now)
		}
	}
	return errors.Join(refused...)
}

// maintenance holds the maintenance windows.
type maintenance struct {
	cluster  *cluster.Cluster
	calendar *reservation.Calendar
	planned  []Window // by start
	// nextChange is when a window next begins or ends.
	nextChange time.Time
	// closed holds the observed state of the nodes that are in a window.
	closed map[string]*cluster.Spec
}

func newMaintenance(c *cluster.Cluster, cal *reservation.Calendar) *maintenance {
	return &maintenance{cluster: c, calendar: cal, closed: make(map[string]*cluster.Spec)}
}

// expire drops the windows that have ended, and reports whether any has begun or ended.
func (m *maintenance) expire(now time.Time) bool {
	if len(m.planned) == 0 || now.Before(m.nextChange) {
		return false
	}
	m.planned = slices.DeleteFunc(m.planned, func(w Window) bool { return !w.Until.After(now) })
	return true
}

func (m *maintenance) findNextChange(now time.Time) {
	next := wakeup{now: now}
	for _, w := range m.planned {
		next.add(w.From)
		next.add(w.Until)
	}
	m.nextChange = next.at
}

func (m *maintenance) forgetNode(id string) { delete(m.closed, id) }

// observed returns a node as it was reported, without the effect of windows.
func (m *maintenance) observed(n *cluster.Node) cluster.Spec {
	if s := m.closed[n.ID]; s != nil {
		return *s
	}
	return n.Spec
}

// overlay marks an observed node as draining if it is in a window.
func (m *maintenance) overlay(s cluster.Spec, now time.Time) cluster.Spec {
	w := m.active(&s, now)
	if w == nil {
		delete(m.closed, s.ID)
		return s
	}
	m.closed[s.ID] = new(s)
	s.Schedulable, s.Draining = false, true
	if s.Why == "" {
		s.State, s.Why = cluster.NodeMaintenance, fmt.Sprintf("maintenance window %s, until %s", w.Name, w.Until.UTC().Format("2006-01-02 15:04 UTC"))
	}
	return s
}

func (m *maintenance) covers(w *Window, s *cluster.Spec) bool {
	if slices.Contains(w.Nodes, s.ID) {
		return true
	}
	if w.Level == "" {
		return len(w.Nodes) == 0
	}
	at, known := m.cluster.Level(w.Level)
	return known && at < len(s.Domains) && s.Domains[at] == w.Domain
}

// active returns the window that a node is in, or nil.
func (m *maintenance) active(s *cluster.Spec, now time.Time) *Window {
	for i := range m.planned {
		if w := &m.planned[i]; !w.From.After(now) && m.covers(w, s) {
			return w
		}
	}
	return nil
}

// upcoming lists a node's future windows, by start.
func (m *maintenance) upcoming(n *cluster.Node, now time.Time) (out []*Window) {
	for i := range m.planned {
		if w := &m.planned[i]; w.From.After(now) && m.covers(w, &n.Spec) {
			out = append(out, w)
		}
	}
	return out
}

// schedule enters a node's future windows in the calendar.
func (m *maintenance) schedule(n *cluster.Node, now time.Time) {
	var spans []reservation.Span
	for _, w := range m.upcoming(n, now) {
		spans = append(spans, reservation.Span{From: w.From.UnixNano(), Until: w.Until.UnixNano()})
	}
	m.calendar.SetWindows(m.calendar.Timeline(n), spans)
}

// mustLeave reports whether a node's gangs must move elsewhere.
func mustLeave(n *cluster.Node) bool { return n.Draining || !n.GoneAt.IsZero() }

// evacuate stops the gangs that can checkpoint in time on nodes that are draining, in
// maintenance or about to be reclaimed. Other gangs run for as long as the node lasts.
func (e *Engine) evacuate() {
	if !e.step.evacuate {
		return
	}
	for _, r := range e.runs.byArrival() {
		for _, s := range r.seats {
			if s == nil || r.stop != nil || !e.cfg.Policy.checkpoints(r.spec) || !mustLeave(s.Node) {
				continue
			}
			saved := e.now.Add(r.spec.Checkpoint.Cost)
			switch n := s.Node; {
			case n.GoneAt.IsZero() && e.windows.observed(n).Draining:
				e.stop(r, Stop{Cause: Drained, Mode: Graceful, By: saved})
			case n.GoneAt.IsZero():
				e.stop(r, Stop{Cause: Maintained, Mode: Graceful, By: saved})
			case !saved.After(n.GoneAt):
				e.stop(r, Stop{Cause: Spot, Mode: Graceful, By: n.GoneAt})
			}
		}
	}
}
