package scheduler

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// WindowSet schedules a maintenance window, replacing any window of the same name.
type WindowSet struct {
	Window Window `json:"window"`
}

// WindowGone cancels a maintenance window. Windows that have ended are removed automatically.
type WindowGone struct {
	Name string `json:"name"`
}

// MaxWindows is the maximum number of scheduled maintenance windows.
const MaxWindows = 100

func (ev WindowSet) apply(e *Engine) error {
	window := ev.Window
	windows := e.state.Windows
	refuse := func(text string, args ...any) error {
		return fmt.Errorf("plan maintenance window %q: "+text, append([]any{window.Name}, args...)...)
	}
	others := slices.DeleteFunc(slices.Clone(windows.Planned), func(o Window) bool { return o.Name == window.Name })
	switch _, known := e.state.Cluster.Level(window.Level); {
	case !window.Until.After(window.From):
		return refuse("it ends at %s, and begins at %s", window.Until.Format(time.RFC3339), window.From.Format(time.RFC3339))
	case !window.Until.After(e.state.Now):
		return refuse("it was over at %s", window.Until.Format(time.RFC3339))
	case window.Level != "" && !known:
		return refuse("the cluster has no level %q", window.Level)
	case len(others) >= MaxWindows:
		return refuse("there are %d already, and may be no more", MaxWindows)
	}
	windows.Planned = append(others, window)
	slices.SortFunc(windows.Planned, func(a, b Window) int { return cmp.Or(a.From.Compare(b.From), cmp.Compare(a.Name, b.Name)) })
	return e.applyWindows()
}

func (ev WindowGone) apply(e *Engine) error {
	windows := e.state.Windows
	at := slices.IndexFunc(windows.Planned, func(o Window) bool { return o.Name == ev.Name })
	if at < 0 {
		return fmt.Errorf("call maintenance window %q off: %w", ev.Name, ErrUnknown)
	}
	windows.Planned = slices.Delete(windows.Planned, at, at+1)
	return e.applyWindows()
}

// applyWindows updates every node after a window was added or removed, began or ended.
func (e *Engine) applyWindows() error {
	windows := e.state.Windows
	admitted := windows.Tenants
	windows.Refresh(e.state.Now)
	e.state.Cache.Invalidate(state.UntilNodes)
	if !slices.Equal(admitted, windows.Tenants) {
		e.reshapeQueue()
	}
	var refused []error
	for _, n := range slices.Clone(e.state.Cluster.Nodes()) {
		if spec := windows.Observed(n); windows.Active(&spec, e.state.Now) != nil || windows.Closed[n.ID] != nil {
			refused = append(refused, NodeSet{spec}.apply(e))
		} else {
			windows.Schedule(n, e.state.Now)
		}
	}
	return errors.Join(refused...)
}

// reshapeQueue recomputes the shapes of all pending gangs.
func (e *Engine) reshapeQueue() {
	e.state.Queue.Reshape(e.state.Queue.Where(func(*state.Pending) bool { return true })...)
}

// departures yields the runs that must leave because of another tenant's window, with the time to stop each.
func (e *Engine) departures() iter.Seq2[*state.Run, time.Time] {
	return func(yield func(*state.Run, time.Time) bool) {
		for i := range e.state.Windows.Planned {
			w := &e.state.Windows.Planned[i]
			if len(w.Tenants) == 0 {
				continue
			}
			for r := range e.state.RunsIn(w) {
				if at := protect.LeavesAt(e.state, r, w); !at.IsZero() && !yield(r, at) {
					return
				}
			}
		}
	}
}

// vacateTenantWindows stops the runs whose departure is due. A run that fails to save continues.
func (e *Engine) vacateTenantWindows() {
	now := e.state.Now
	var due []*state.Run
	for r, at := range e.departures() {
		if !at.After(now) {
			due = append(due, r)
		}
	}
	slices.SortFunc(due, func(a, b *state.Run) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Attempt, b.Attempt)) })
	for _, r := range slices.Compact(due) {
		stop := Stop{Cause: Reserved, Mode: Hard, By: now}
		if e.state.Config.Policy.Checkpoints(r.Spec) {
			stop = Stop{Cause: Reserved, Mode: Graceful, Optional: r.TimeRunning(now) > 0, By: now.Add(protect.OptionalStopGrace(r))}
		}
		e.state.Stop(r, stop)
	}
}

// evacuate stops the gangs that can checkpoint in time on nodes that are draining, in
// maintenance or about to be reclaimed. Other gangs run for as long as the node lasts.
func (e *Engine) evacuate() {
	if !e.state.Step.Evacuate {
		return
	}
	for _, r := range e.state.Runs.ByArrival() {
		for _, s := range r.Seats {
			if s == nil || r.Stop != nil || !e.state.Config.Policy.Checkpoints(r.Spec) || !state.MustLeave(s.Node) {
				continue
			}
			saved := e.state.Now.Add(r.Spec.Checkpoint.Cost + r.UploadTime)
			switch n := s.Node; {
			case n.GoneAt.IsZero() && e.state.Windows.Observed(n).Draining:
				e.state.Stop(r, Stop{Cause: Drained, Mode: Graceful, By: saved})
			case n.GoneAt.IsZero():
				e.state.Stop(r, Stop{Cause: Maintained, Mode: Graceful, By: saved})
			case !saved.After(n.GoneAt):
				e.state.Stop(r, Stop{Cause: Spot, Mode: Graceful, By: n.GoneAt})
			}
		}
	}
}
