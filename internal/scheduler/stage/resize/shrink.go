package resize

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Shrink returns the largest smaller placement on which a victim can continue, or nil. need and taken are the
// preemptor's per-member resources and its GPUs.
func Shrink(p *order.Pass, v *state.Run, need gang.Need, taken []reservation.Hold) (best *placement.Result) {
	e := p.Engine
	for _, size := range v.Shape.SizesFor(v.Spec) {
		if size.GPUs() >= v.Size.GPUs() || best != nil && size.GPUs() <= best.Size.GPUs() {
			continue
		}
		members := placeOnRemainingGPUs(p, v, size, need, taken)
		if members == nil {
			continue
		}
		end := e.Now.Add(time.Duration(float64(v.Estimate-v.CompletedRunTime(e.Now)) * size.Slower)).UnixNano()
		access := protect.AccessOf(e, v.AsRequeued(e.Now))
		if holds := e.Calendar.HoldsOf(members); !reservation.HitsWindow(holds, access, e.SpanUntil(end)) && reservation.Satisfies(size.Request, holds, v.GPU) {
			best = &placement.Result{Members: members, Size: size, GPU: v.GPU, End: end}
		}
	}
	return best
}

// placeOnRemainingGPUs places the members of a size on the victim's healthy GPUs that are not in taken. It returns nil if there
// are too few.
func placeOnRemainingGPUs(p *order.Pass, v *state.Run, size placement.Size, need gang.Need, taken []reservation.Hold) (members gang.Placement) {
	for _, m := range v.Place {
		n := p.Engine.Cluster.Node(m.Node)
		if n == nil {
			continue // The member's node was unknown when the run was adopted.
		}
		gpus := cluster.MaskOf(m.GPUs) & n.Usable()
		if at := slices.IndexFunc(taken, func(h reservation.Hold) bool { return h.Timeline.Node == n }); at >= 0 {
			gpus &^= taken[at].GPUs
			if n.Tight() && !n.Fits(cluster.Free, need) {
				continue // The node may lack the CPU or memory for both gangs.
			}
		}
		if gpus.Count() >= size.PerNode {
			members = append(members, gang.Member{Node: m.Node, GPUs: n.Closest(gpus, size.PerNode).Indexes()})
		}
	}
	if size.Segment > 0 {
		members = p.Engine.Placer.InSegments(members, size.Segment)
	}
	if len(members) < size.Members {
		return nil
	}
	return members[:size.Members]
}
