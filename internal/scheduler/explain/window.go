package explain

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// windowDetail describes the wait code maintenance.
func (ex *Explainer) windowDetail(pending *state.Pending) string {
	windows := ex.windowsOnFreeNodes(pending.Shape)
	at := slices.IndexFunc(windows, func(w *contract.Window) bool { return len(w.Tenants) == 0 })
	if at < 0 || !windows[at].From.After(ex.now) {
		return "it would overlap a maintenance window on the free nodes"
	}
	return fmt.Sprintf("it would overlap maintenance window %s, which begins in %s (estimated run time %s)",
		windows[at].Name, state.TimeUntil(windows[at].From, ex.now), ex.runTime(pending).Round(time.Second))
}

// tenantWindowDetail describes the wait code reserved_nodes. It does not name the window, because that name could
// reveal the tenants.
func (ex *Explainer) tenantWindowDetail(pending *state.Pending) string {
	e := ex.e
	access := protect.AccessOf(e, pending)
	runTime := ex.runTime(pending)
	windows := ex.windowsOnFreeNodes(pending.Shape)
	at := slices.IndexFunc(windows, func(w *contract.Window) bool {
		inCalendar := state.InCalendar(w)
		return len(w.Tenants) > 0 && inCalendar.RulesOut(access, e.SpanUntil(e.Now.Add(runTime).UnixNano()))
	})
	if at < 0 {
		return "the free nodes are reserved for other tenants"
	}
	w := windows[at]
	if !w.From.After(ex.now) {
		reserved := fmt.Sprintf("the free nodes are reserved for other tenants for another %s", state.TimeUntil(w.Until, ex.now))
		if pending.Spec.Pinned {
			return reserved + ", and a gang that is not preemptible cannot borrow them"
		}
		return fmt.Sprintf("%s; only a gang that saves within %.0f minutes, or has an estimate under %.0f minutes, may borrow them",
			reserved, protect.QuickSave.Minutes(), contract.MaxWait.Minutes())
	}
	reserved := fmt.Sprintf("the free nodes will be reserved for other tenants in %s", state.TimeUntil(w.From, ex.now))
	switch {
	case pending.Spec.Pinned:
		return reserved + ", and a gang that is not preemptible needs a max_run that ends before then"
	case access.MaxHold > 0:
		return reserved + ", too soon for this gang to make progress and save"
	case access.MinHold > runTime:
		return reserved + ", and a gang that cannot save needs an estimate or a max_run that ends before then"
	}
	return fmt.Sprintf("%s, before this gang would end (estimated run time %s), and it cannot save", reserved, runTime.Round(time.Second))
}

// addOwnWindow amends a reason if a window for the gang's tenant begins before the gang's reserved start. That start
// does not account for the GPUs that the window frees.
func (ex *Explainer) addOwnWindow(pending *state.Pending, r *ganginfo.WaitReason) {
	for i := range ex.e.Windows.Planned {
		w := &ex.e.Windows.Planned[i]
		if !w.Admits(pending.Spec.Tenant) || !w.From.After(ex.now) {
			continue
		}
		if r.StartsInMillis == 0 || r.StartsInMillis > w.From.Sub(ex.now).Milliseconds() {
			r.Detail += fmt.Sprintf("; window %s reserves nodes for this tenant in %s", w.Name, state.TimeUntil(w.From, ex.now))
			r.StartsInMillis = 0
		}
		return
	}
}

func (ex *Explainer) runTime(pending *state.Pending) time.Duration {
	e := ex.e
	return time.Duration(e.Shapes.LatestEnd(pending.Timing(e.Now), &pending.Sizes[0], 0) - e.Now.UnixNano())
}

// windowsOnFreeNodes lists the windows on the nodes that could take a member of a shape now, sorted by start.
func (ex *Explainer) windowsOnFreeNodes(s *shape.Shape) []*contract.Window {
	e := ex.e
	windows, known := ex.windows[s]
	if known {
		return windows
	}
	var free []*cluster.Node
	for i := range s.Sizes {
		r := e.Placer.RelaxAvoid(s.Sizes[i].Request)
		for _, model := range e.Placer.ModelsFor(r) {
			free = append(free, e.Placer.Eligible(e.Cluster.Root(), r, model, cluster.Free)...)
		}
	}
	for i := range e.Windows.Planned {
		w := &e.Windows.Planned[i]
		if slices.ContainsFunc(free, e.NodesOf(w).Set.Has) {
			windows = append(windows, w)
		}
	}
	ex.windows[s] = windows
	return windows
}
