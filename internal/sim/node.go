package sim

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// node is the true state of a simulated node, including what the engine cannot observe.
type node struct {
	spec    cluster.Spec // as the scenario declares it
	down    bool
	drained bool
	badGPUs cluster.Mask // the failed GPUs
	// goneAt is when a spot node will be reclaimed. It is valid if hasSpotNotice is set.
	goneAt        time.Duration
	hasSpotNotice bool
	// slowdown is the factor by which run times on the node are multiplied.
	slowdown float64
	// cordoned is set if the node takes no new gangs. hasLanes is set from the first start on the node until a cordon
	// closes its lanes.
	cordoned, hasLanes bool
	// reported holds the Spec that was last sent to the scheduler.
	reported cluster.Node

	heldGPUs cluster.Mask
	attempts []*attempt // the attempts with a member on the node, oldest first
	// capacity and idle are the node's contributions to account.capacity and account.idle.
	capacity, idle int
}

// observed returns the node as a real cluster would report it.
func (n *node) observed() cluster.Spec {
	s := n.spec
	s.GPUs = slices.Clone(s.GPUs)
	for i := range s.GPUs {
		if g := &s.GPUs[i]; n.badGPUs.Has(1 << g.Index) {
			g.Healthy = false
			g.Reason = "it has failed"
		}
	}
	s.Draining = n.drained
	if n.hasSpotNotice {
		s.GoneAt = epoch.Add(n.goneAt)
	}
	switch {
	case n.down:
		s.Why = "it is down"
	case n.hasSpotNotice:
		s.Why = "it will be taken away"
	case n.drained:
		s.Why = "it is drained"
	case n.cordoned:
		s.Why = "its pool is shrinking"
	}
	s.Schedulable = s.Why == ""
	return s
}

// usable returns the GPUs that a new member could have if no gang were running.
func (n *node) usable() cluster.Mask {
	if n.down || n.drained || n.hasSpotNotice || n.cordoned {
		return 0
	}
	return cluster.MaskOf(n.gpuIndexes()) &^ n.badGPUs
}

func (n *node) gpuIndexes() []int {
	out := make([]int, len(n.spec.GPUs))
	for i, g := range n.spec.GPUs {
		out[i] = g.Index
	}
	return out
}

// nodeChanged reports a node's new state to the engine, and updates the account.
func (w *world) nodeChanged(n *node) {
	w.downloads.nodeChanged(n)
	spec := n.observed()
	spec.Warm = w.warmKeys(spec.Warm)
	w.queueEvents(scheduler.NodeSet{Node: spec})
	n.reported.Spec = spec
	w.lanes.nodeChanged(n)
	w.recount(n)
}

// recount updates a node's capacity and idle GPUs in the account.
func (w *world) recount(n *node) {
	usable := n.usable()
	capacity := (usable | n.heldGPUs).Count()
	idle := (usable &^ n.heldGPUs).Count()
	w.account.capacity += capacity - n.capacity
	w.account.idle += idle - n.idle
	if notify := w.options.Capacity; notify != nil && capacity != n.capacity {
		notify(w.now, n.spec.ID, capacity)
	}
	n.capacity = capacity
	n.idle = idle
}

// occupy allocates an attempt's GPUs and lanes.
func (w *world) occupy(a *attempt, rankings [][]string) {
	for i, m := range a.members {
		var ranking []string
		if i < len(rankings) {
			ranking = rankings[i]
		}
		n := w.nodes[m.Node]
		n.heldGPUs |= cluster.MaskOf(m.GPUs)
		n.attempts = append(n.attempts, a)
		n.hasLanes = true
		w.lanes.take(n, cluster.MaskOf(m.GPUs), a, ranking)
		w.recount(n)
	}
}

// vacate releases an attempt's GPUs and lanes.
func (w *world) vacate(a *attempt) {
	for i, m := range a.members {
		n := w.nodes[m.Node]
		n.heldGPUs &^= cluster.MaskOf(m.GPUs)
		n.attempts = slices.DeleteFunc(n.attempts, func(o *attempt) bool { return o == a })
		w.recount(n)
		w.downloads.released(a.job, m.Node)
		w.queueEvents(scheduler.Release{Seat: scheduler.Seat{ID: a.job.ID, Attempt: a.number, Member: i}})
		w.lanes.release(n, cluster.MaskOf(m.GPUs))
	}
}
