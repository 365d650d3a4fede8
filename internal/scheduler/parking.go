package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

func (ev Parked) apply(e *Engine) error {
	n, gpus := e.cluster.Node(ev.Place.Node), cluster.MaskOf(ev.Place.GPUs)
	switch {
	case n == nil:
		return fmt.Errorf("note what is parked on node %s: %w", ev.Place.Node, ErrUnknown)
	case ev.Slots < 0:
		return fmt.Errorf("note what is parked on node %s: invalid number of slots %d", ev.Place.Node, ev.Slots)
	case n.Lane(gpus) == nil:
		return nil
	}
	ram := &cluster.RAM{NoPreload: ev.NoPreload}
	lane := *n.Lane(gpus)
	old := cmp.Or(lane.RAM, &cluster.RAM{})
	lane.RAM = ram
	// A report may predate a switch, and list the active model.
	fits := func(key string) bool {
		return lane.Switches(key, gpus) && !ram.Has(key) && len(ram.Parked) < gang.MaxParkedModels
	}
	for _, m := range ev.Models {
		if key := e.models.laneKey(m); fits(key) {
			ram.Parked = append(ram.Parked, key)
		}
	}
	if key := e.models.laneKey(ev.Loading); fits(key) {
		if ram.Loading, ram.LoadedBy = key, old.LoadedBy; key != old.Loading {
			ram.LoadedBy = e.now.Add(e.models.load(gang.LoadKeyOfLaneKey(key))).UnixNano()
		}
	}
	ram.Slots = max(min(ev.Slots, gang.MaxParkedModels), len(ram.Parked)+btoi(ram.Loading != ""))
	if !ram.Has(old.Loading) {
		ram.RetryAt = old.RetryAt
	}
	n.SetRAM(gpus, ram)
	e.preloader.restart()
	return nil
}

// parked reports whether any lane of a size has the shape's model parked.
func (s *shape) parked(nodes *cluster.Cluster, z *placement.Size) bool {
	return nodes.Parks() && nodes.ParkedCopies(s.pool(z)) > 0
}

func (s *shape) anyParked(nodes *cluster.Cluster) bool {
	return nodes.Parks() && slices.ContainsFunc(s.sizes, func(z placement.Size) bool { return s.parked(nodes, &z) })
}

// setupOn is the time to make one member's lane ready for a shape's model.
func (s *shape) setupOn(n *cluster.Node, gpus cluster.Mask, now time.Time) time.Duration {
	if n.Warm(s.lane, gpus) {
		return 0
	}
	if l := n.Lane(gpus); l != nil && l.Switches(s.lane, gpus) {
		return s.switchTime(l.RAM, now)
	}
	return s.load
}

// switchTime is the time that a lane of the shape's family takes to switch to its model.
func (s *shape) switchTime(ram *cluster.RAM, now time.Time) time.Duration {
	switch {
	case ram.Has(s.lane):
		return s.wake
	case ram.Loading == s.lane:
		return min(time.Duration(max(0, ram.LoadedBy-now.UnixNano()))+s.wake, s.read)
	}
	return s.read
}

// rankings returns Start.Rankings for a start of a model on some GPUs.
func (e *Engine) rankings(key string, holds []reservation.Hold) (out [][]string) {
	for i, h := range holds {
		l := h.Timeline.Node.Lane(h.GPUs)
		if l == nil || !l.Switches(key, h.GPUs) {
			continue
		}
		if out == nil {
			out = make([][]string, len(holds))
		}
		others := l.RAM.Without(key)
		out[i] = append([]string{l.Model}, others.Parked...)
		slices.SortStableFunc(out[i], func(a, b string) int {
			return cmp.Compare(e.preloader.value(cluster.Pool{Model: b, Width: h.GPUs.Count()}, 0), e.preloader.value(cluster.Pool{Model: a, Width: h.GPUs.Count()}, 0))
		})
		if others.Loading != "" {
			out[i] = append(out[i], others.Loading)
		}
	}
	return out
}

// activate makes a model the active one on some GPUs. If that is a switch, the lane keeps as many
// models of the ranking as fit.
func (e *Engine) activate(n *cluster.Node, gpus cluster.Mask, key string, ranking []string) {
	l := n.Lane(gpus)
	if l == nil || !l.Switches(key, gpus) {
		n.Heat(key, gpus, e.now.UnixNano())
		return
	}
	ram := l.RAM.Without(key)
	if ram.Loading != "" {
		if ranking = ranking[:len(ranking)-1]; !l.RAM.Has(key) {
			ram.Loading, ram.LoadedBy = "", 0 // a lane loads one model at a time
		}
	}
	ram.Parked = append([]string(nil), ranking[:min(len(ranking), ram.Slots-btoi(ram.Loading != ""))]...)
	n.Heat(key, gpus, e.now.UnixNano())
	n.SetRAM(gpus, ram)
}
