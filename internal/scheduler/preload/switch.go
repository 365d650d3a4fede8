package preload

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Rankings returns Start.Rankings for a start of a model on some GPUs.
func (p *Preloader) Rankings(key string, holds []reservation.Hold) (out [][]string) {
	for i, h := range holds {
		l := h.Timeline.Node.Lane(h.GPUs)
		if l == nil || !l.CanSwitchTo(key, h.GPUs) {
			continue
		}
		if out == nil {
			out = make([][]string, len(holds))
		}
		others := l.RAM.Without(key)
		out[i] = append([]string{l.Model}, others.Parked...)
		slices.SortStableFunc(out[i], func(a, b string) int {
			return cmp.Compare(p.copyValue(cluster.Pool{Model: b, Width: h.GPUs.Count()}, 0), p.copyValue(cluster.Pool{Model: a, Width: h.GPUs.Count()}, 0))
		})
		if others.Loading != "" {
			out[i] = append(out[i], others.Loading)
		}
	}
	return out
}

// Activate makes a model the active one on some GPUs. If that is a switch, the lane keeps as many
// models of the ranking as fit.
func Activate(e *state.Engine, n *cluster.Node, gpus cluster.Mask, key string, ranking []string) {
	l := n.Lane(gpus)
	if l == nil || !l.CanSwitchTo(key, gpus) {
		n.SetWarm(key, gpus, e.Now.UnixNano())
		return
	}
	ram := l.RAM.Without(key)
	if ram.Loading != "" {
		ranking = ranking[:len(ranking)-1]
		if !l.RAM.Has(key) { // A lane loads one model at a time, so loading the new model cancels the background load.
			ram.Loading = ""
			ram.LoadedBy = 0
		}
	}
	ram.Parked = append([]string(nil), ranking[:min(len(ranking), ram.Slots-btoi(ram.Loading != ""))]...)
	n.SetWarm(key, gpus, e.Now.UnixNano())
	n.SetRAM(gpus, ram)
}
