package scheduler

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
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
	w := ev.Window
	refuse := func(text string, args ...any) error {
		return fmt.Errorf("plan maintenance window %q: "+text, append([]any{w.Name}, args...)...)
	}
	at := slices.IndexFunc(e.windows, func(o Window) bool { return o.Name == w.Name })
	switch _, known := e.cluster.Level(w.Level); {
	case !w.Until.After(w.From):
		return refuse("it ends at %s, and begins at %s", w.Until.Format(time.RFC3339), w.From.Format(time.RFC3339))
	case !w.Until.After(e.now):
		return refuse("it was over at %s", w.Until.Format(time.RFC3339))
	case w.Level != "" && !known:
		return refuse("the cluster has no level %q", w.Level)
	case at < 0 && len(e.windows) >= MaxWindows:
		return refuse("there are %d already, and may be no more", MaxWindows)
	}
	if at >= 0 {
		e.windows = slices.Delete(e.windows, at, at+1)
	}
	e.windows = append(e.windows, w)
	slices.SortFunc(e.windows, func(a, b Window) int { return cmp.Or(a.From.Compare(b.From), cmp.Compare(a.Name, b.Name)) })
	return e.heedWindows()
}

func (ev WindowGone) apply(e *Engine) error {
	at := slices.IndexFunc(e.windows, func(o Window) bool { return o.Name == ev.Name })
	if at < 0 {
		return fmt.Errorf("call maintenance window %q off: %w", ev.Name, ErrUnknown)
	}
	e.windows = slices.Delete(e.windows, at, at+1)
	return e.heedWindows()
}

// turnWindows has those begin that are due, and forgets those that are over.
func (e *Engine) turnWindows() error {
	if len(e.windows) == 0 || e.now.Before(e.windowsTurn) {
		return nil
	}
	e.windows = slices.DeleteFunc(e.windows, func(w Window) bool { return !w.Until.After(e.now) })
	return e.heedWindows()
}

// heedWindows has each node be what the windows make of it, and notes when that
// changes next.
func (e *Engine) heedWindows() error {
	e.findTurn()
	var refused []error
	for _, n := range slices.Clone(e.cluster.Nodes()) {
		if spec := e.seen(n); e.during(&spec) != nil || e.shut[n.ID] != nil {
			refused = append(refused, e.setNode(spec))
		} else {
			e.foresee(e.calendar.Timeline(n))
		}
	}
	e.called++ // what ends may start who could not
	return errors.Join(refused...)
}

// findTurn notes when a window begins or ends next.
func (e *Engine) findTurn() {
	e.windowsTurn = time.Time{}
	for _, w := range e.windows {
		for _, at := range []time.Time{w.From, w.Until} {
			if at.After(e.now) && (e.windowsTurn.IsZero() || at.Before(e.windowsTurn)) {
				e.windowsTurn = at
			}
		}
	}
}

// seen is a node as it was observed, whatever windows make of it.
func (e *Engine) seen(n *cluster.Node) cluster.Spec {
	if s := e.shut[n.ID]; s != nil {
		return *s
	}
	return n.Spec
}

// heeding is a node as it is by the windows: within one it is like one that is
// drained.
func (e *Engine) heeding(s cluster.Spec) cluster.Spec {
	w := e.during(&s)
	if w == nil {
		delete(e.shut, s.ID)
		return s
	}
	observed := s
	e.shut[s.ID] = &observed
	s.Schedulable, s.Draining = false, true
	if s.Why == "" {
		s.State, s.Why = cluster.NodeMaintenance, fmt.Sprintf("maintenance window %s, until %s", w.Name, w.Until.UTC().Format("2006-01-02 15:04 UTC"))
	}
	return s
}

// covers reports whether a window is of a node.
func (w *Window) covers(s *cluster.Spec, c *cluster.Cluster) bool {
	if slices.Contains(w.Nodes, s.ID) {
		return true
	}
	if w.Level == "" {
		return len(w.Nodes) == 0
	}
	at, known := c.Level(w.Level)
	return known && at < len(s.Domains) && s.Domains[at] == w.Domain
}

// during is the window in which a node is now; nil for none.
func (e *Engine) during(s *cluster.Spec) *Window {
	for i := range e.windows {
		if w := &e.windows[i]; !w.From.After(e.now) && w.covers(s, e.cluster) {
			return w
		}
	}
	return nil
}

// nextWindow is the first window that lies ahead of a node; nil for none.
func (e *Engine) nextWindow(n *cluster.Node) *Window {
	if !e.calendar.Timeline(n).HitsWindow(reservation.Never) {
		return nil // as of most nodes
	}
	for i := range e.windows {
		if w := &e.windows[i]; w.From.After(e.now) && w.covers(&n.Spec, e.cluster) {
			return w
		}
	}
	return nil
}

// foresee notes the windows that lie ahead of a node.
func (e *Engine) foresee(b *reservation.Timeline) {
	var closed []reservation.Span
	for i := range e.windows {
		w := &e.windows[i]
		if w.From.After(e.now) && w.covers(&b.Node.Spec, e.cluster) {
			closed = append(closed, reservation.Span{From: w.From.UnixNano(), Until: w.Until.UnixNano()})
		}
	}
	e.calendar.SetWindows(b, closed)
}

// latest is when a gang would be over at a size, on whatever GPUs, if it began
// after a delay.
func (e *Engine) latest(w *waiter, z placement.Size, delay time.Duration) int64 {
	var takes time.Duration
	for _, model := range e.placer.ModelsFor(z.Request) {
		takes = max(takes, w.timing(e.now).RunTime(z, model))
	}
	return e.now.Add(delay + w.timing(e.now).Startup(false) + takes).UnixNano()
}

// wouldEnd is when the gang of a plan would be over if it started now.
func (e *Engine) wouldEnd(p *plan) int64 {
	w := e.waiting[p.owner]
	if w == nil {
		w = e.afterStop(e.runs[p.owner])
	}
	return e.now.Add(w.timing(e.now).Startup(false) + w.timing(e.now).RunTime(p.found.Size, p.found.GPU)).UnixNano()
}
