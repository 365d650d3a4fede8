package longrun

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/sim"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// window is a time span of a history. It determines from the records alone where a gang could have run.
type window struct {
	Span
	h *historyChecker
	// attempts lists the attempts that held GPUs at any time in the window.
	attempts []*Attempt
	// down holds the nodes that were down at any time in the window.
	down map[string]bool
	// used caches takenGPUs for all attempts.
	used gpusByNode
}

type gpusByNode map[string]map[int]bool

func (h *historyChecker) window(from, length time.Duration) *window {
	w := &window{Span: Span{From: from, To: from + length}, h: h, down: make(map[string]bool)}
	for _, a := range h.Attempts {
		if a.Overlap(w.Span) > 0 {
			w.attempts = append(w.attempts, a)
		}
	}
	for _, e := range h.Scenario.Events {
		switch {
		case e.Kind == config.NodeDown && e.At <= w.To:
			w.down[e.Node] = true
		case e.Kind == config.NodeUp && e.At <= w.From:
			delete(w.down, e.Node)
		}
	}
	return w
}

// windows returns windows of the given length that cover the month. Each overlaps the next by half.
func (h *historyChecker) windows(length time.Duration) (out []*window) {
	for from := time.Duration(0); from+length < month; from += length / 2 {
		out = append(out, h.window(from, length))
	}
	return out
}

// waitsThroughout reports whether a gang was pending for the whole window.
func (w *window) waitsThroughout(g *Life) bool {
	return slices.ContainsFunc(g.Waits, func(s Span) bool { return s.From <= w.From && s.To > w.To })
}

// waitsIn reports whether a gang was pending at any time in the window.
func (w *window) waitsIn(g *Life) bool {
	return slices.ContainsFunc(g.Waits, func(s Span) bool { return s.Overlap(w.Span) > 0 })
}

// hasWideStart reports whether a gang of at least half the cluster starts in the window or soon after. That gang's
// reservation and its minimum run time then lengthen the waits of other gangs.
func (w *window) hasWideStart() bool {
	return slices.ContainsFunc(w.h.Attempts, func(a *Attempt) bool {
		return 2*a.GPUs >= w.capacity() && a.From > w.From && a.From < w.To+maxWait
	})
}

// hasStableCapacity reports whether no node went down or came back in the window.
func (w *window) hasStableCapacity() bool {
	return !slices.ContainsFunc(w.h.Scenario.Events, func(e config.ScenarioEvent) bool { return e.At >= w.From && e.At <= w.To })
}

// capacity counts the GPUs that were healthy throughout the window.
func (w *window) capacity() (gpus int) {
	for _, n := range w.h.Scenario.Nodes {
		if !w.down[n.ID] {
			gpus += len(n.GPUs)
		}
	}
	return gpus
}

// heldGPUs returns lower and upper bounds on the GPUs that a tenant held in the window. least counts the attempts
// that ran for the whole window, and most counts all attempts that ran in it.
func (w *window) heldGPUs(tenant string) (least, most int) {
	for _, a := range w.attempts {
		if a.Gang.Spec.Tenant != tenant {
			continue
		}
		most += a.GPUs
		if a.From <= w.From && a.To >= w.To {
			least += a.GPUs
		}
	}
	return least, most
}

// fits reports whether a gang fits on the healthy GPUs, excluding those of the window's attempts for which blocks returns true.
func (w *window) fits(g *Life, blocks func(*Attempt) bool) bool {
	return w.membersThatFit(g, w.takenGPUs(blocks)) >= membersOf(g)
}

func membersOf(g *Life) int { return max(1, g.Spec.GPUs/8) }

// fitsIdle reports whether a gang fits on the GPUs that no attempt used in the window.
func (w *window) fitsIdle(g *Life) bool {
	if w.used == nil {
		w.used = w.takenGPUs(func(*Attempt) bool { return true })
	}
	return w.membersThatFit(g, w.used) >= membersOf(g)
}

// awaitsFasterGPUs reports whether a gang may have declined idle GPUs on which its model is slow.
func (w *window) awaitsFasterGPUs(g *Life) bool { return g.Spec.Model != "" && w.fitsIdle(g) }

// takenGPUs returns the GPUs of the window's attempts for which blocks returns true.
func (w *window) takenGPUs(blocks func(*Attempt) bool) gpusByNode {
	taken := make(gpusByNode)
	for _, a := range w.attempts {
		for i := 0; i < len(a.Members) && blocks(a); i++ {
			m := a.Members[i]
			if taken[m.Node] == nil {
				taken[m.Node] = make(map[int]bool)
			}
			for _, gpu := range m.GPUs {
				taken[m.Node][gpu] = true
			}
		}
	}
	return taken
}

// membersThatFit returns the most members of g that fit on the healthy GPUs of a single model, excluding taken. The
// count can exceed the gang's own members.
func (w *window) membersThatFit(g *Life, taken gpusByNode) (most int) {
	perNode := min(g.Spec.GPUs, 8)
	members := make(map[string]int)
	for _, n := range w.h.Scenario.Nodes {
		model := n.GPUs[0].Model
		if !w.down[n.ID] && gpumodel.Matches(g.Spec.GPU, model) {
			members[model] += (len(n.GPUs) - len(taken[n.ID])) / perNode
			most = max(most, members[model])
		}
	}
	return most
}

// usefulGPUSeconds returns a tenant's GPU time up to the time until, less the work that had to be repeated.
func (h *historyChecker) usefulGPUSeconds(tenant string, until time.Duration) (gpuSeconds float64) {
	for _, a := range h.Attempts {
		if a.Gang.Spec.Tenant != tenant {
			continue
		}
		held := float64(a.GPUs) * a.Overlap(Span{From: 0, To: until}).Seconds()
		if a.To != sim.Forever {
			held = min(held, max(0, float64(a.GPUs)*(a.To-a.From).Seconds()-float64(a.Lost)))
		}
		gpuSeconds += held
	}
	return gpuSeconds
}
