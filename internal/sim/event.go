package sim

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
)

// applyEvent applies an event from the scenario.
func (w *world) applyEvent(e config.ScenarioEvent) {
	if e.Kind == config.Cancel {
		w.cancel(w.jobs[e.Gang])
		return
	}
	n := w.nodes[e.Node]
	switch e.Kind {
	case config.NodeDown:
		n.down = true
	case config.NodeUp:
		n.down = false
		n.hasSpotNotice = false
	case config.GPUBad:
		n.badGPUs |= 1 << e.GPU
	case config.GPUOK:
		n.badGPUs &^= 1 << e.GPU
	case config.Drain:
		n.drained = true
	case config.Undrain:
		n.drained = false
	case config.SpotNotice:
		n.hasSpotNotice = true
		n.goneAt = w.now + e.Notice
		w.timers.schedule(n.goneAt, e.Line, func() { w.reclaimSpot(n) })
	case config.Slow:
		n.slowdown = e.Factor
		w.updateRates(n)
		return // the engine is not notified of slow nodes
	}
	w.nodeChanged(n)
	switch e.Kind {
	case config.NodeDown:
		w.loseUploads(n)
		w.failAttempts(n, CauseNodeLost)
	case config.GPUBad:
		w.failAttempts(n, CauseGPULost)
	}
}

// planWindow reports a maintenance window to the engine.
func (w *world) planWindow(window config.ScenarioWindow) {
	w.queueEvents(scheduler.WindowSet{Window: scheduler.Window{
		Name: window.Name, From: epoch.Add(window.From), Until: epoch.Add(window.Until), Nodes: window.Nodes, Tenants: window.Tenants,
	}})
}

// reclaimSpot takes down a spot node whose notice has expired, unless the notice was withdrawn. Its gangs are
// requeued without using up a retry.
func (w *world) reclaimSpot(n *node) {
	if !n.hasSpotNotice || n.down || n.goneAt != w.now {
		return
	}
	n.down = true
	w.nodeChanged(n)
	w.loseUploads(n)
	for _, a := range slices.Clone(n.attempts) {
		w.endForRestart(a, scheduler.Spot)
		w.submit(a.job, time.Time{})
	}
}

// failAttempts fails the attempts on a node that is down, or on its bad GPUs.
func (w *world) failAttempts(n *node, cause scheduler.Cause) {
	for _, a := range slices.Clone(n.attempts) {
		for _, m := range a.members {
			if m.Node == n.spec.ID && (n.down || slices.ContainsFunc(m.GPUs, func(g int) bool { return n.badGPUs.Has(1 << g) })) {
				w.fail(a, cause, n.spec.ID, true)
				break
			}
		}
	}
}

// updateRates recomputes the rates of the attempts on a node after its speed has changed.
func (w *world) updateRates(n *node) {
	for _, a := range n.attempts {
		a.updateProgress(w.now)
		a.rate = w.rate(a)
		if !a.paused {
			w.scheduleNext(a)
		}
	}
}
