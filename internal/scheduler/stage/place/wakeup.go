package place

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// AddEvictionTimes adds to wakeup the times at which a tier's blocked gangs may evict more lanes.
func AddEvictionTimes(wakeup *state.Wakeup, e *state.Engine, t *state.Tier) {
	if s := t.Head.Shape; s.LoadMatters {
		wakeup.Add(e.Now.Add(maxLoadsAsHead*s.Load - t.Head.TimeAsHead))
		if s.AnyParked(e.Cluster) {
			wakeup.Add(e.Now.Add(maxLoadsAsHead*s.Wake - t.Head.TimeAsHead))
		}
	}
	if e.Cluster.GPUs(cluster.Free) == 0 {
		return
	}
	var loads []time.Duration
	for _, c := range t.ShapeClasses {
		if s := c.Shape; s.LoadMatters && c.RequestedGPUs > 0 && !slices.Contains(loads, s.Load) {
			loads = append(loads, s.Load)
		}
		if s := c.Shape; s.LoadMatters && c.RequestedGPUs > 0 && !slices.Contains(loads, s.Wake) && s.AnyParked(e.Cluster) {
			loads = append(loads, s.Wake)
		}
	}
	if len(loads) == 0 {
		return
	}
	wakeup.AddPeriodic(e.Pools.NextSample())
	now := e.Now.UnixNano()
	first := reservation.Never
	for n := range e.Cluster.FreeNodes() {
		unreserved := n.Free() &^ e.Calendar.Timeline(n).Reserved()
		for i := 0; unreserved != 0 && i < len(n.Loaded()); i++ {
			for _, load := range loads {
				if lane := &n.Loaded()[i]; lane.Released+int64(load) > now && unreserved.Has(lane.GPUs) {
					first = min(first, lane.Released+int64(load))
				}
			}
		}
	}
	if first != reservation.Never {
		wakeup.Add(time.Unix(0, first).In(e.Now.Location()))
	}
}
