package resize

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Shrink returns the largest smaller size at which a victim can continue beside a preemptor
// with a need on some GPUs, or nil.
func Shrink(p *order.Pass, v *state.Run, need gang.Need, taken []reservation.Hold) (best *placement.Result) {
	e := p.Engine
	for _, z := range v.Shape.SizesFor(v.Spec) {
		if z.GPUs() >= v.Size.GPUs() || best != nil && z.GPUs() <= best.Size.GPUs() {
			continue
		}
		members := remainder(p, v, z, need, taken)
		if members == nil {
			continue
		}
		end := e.Now.Add(time.Duration(float64(v.Estimate-v.Progress(e.Now)) * z.Slower)).UnixNano()
		if holds := e.Calendar.HoldsOf(members); !reservation.HitsWindow(holds, end) && reservation.Satisfies(z.Request, holds, v.GPU) {
			best = &placement.Result{Members: members, Size: z, GPU: v.GPU, End: end}
		}
	}
	return best
}

// remainder chooses the members of a size among a victim's healthy GPUs that no plan takes.
func remainder(p *order.Pass, v *state.Run, z placement.Size, need gang.Need, taken []reservation.Hold) (members gang.Placement) {
	for _, m := range v.Place {
		n := p.Engine.Cluster.Node(m.Node)
		if n == nil {
			continue // the member was unknown when the run was adopted
		}
		gpus := cluster.MaskOf(m.GPUs) & n.Usable()
		if at := slices.IndexFunc(taken, func(h reservation.Hold) bool { return h.Timeline.Node == n }); at >= 0 {
			gpus &^= taken[at].GPUs
			if n.Tight() && !n.Fits(cluster.Free, need) {
				continue // both might not fit
			}
		}
		if gpus.Count() >= z.PerNode {
			members = append(members, gang.Member{Node: m.Node, GPUs: n.Closest(gpus, z.PerNode).Indexes()})
		}
	}
	if z.Segment > 0 {
		members = p.Engine.Placer.InSegments(members, z.Segment)
	}
	if len(members) < z.Members {
		return nil
	}
	return members[:z.Members]
}
