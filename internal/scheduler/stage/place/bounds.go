package place

import (
	"slices"
	"sort"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// LongestRun returns an upper bound on the run time of a gang that can start now at a size, on any lanes. It is
// negative if no such gang can start.
func LongestRun(e *state.Engine, claim *LaneClaim, z placement.Size) time.Duration {
	if !e.Placer.HasNodes(&z.Request) {
		return -1
	}
	if !claim.shape.LoadMatters {
		return fitsFor(e, &z)
	}
	warm := z
	warm.Warm = claim.shape.Lane
	longest := fitsFor(e, &warm)
	if own, others := FreeGPUs(e, claim, &z); others == 0 || own+others < z.GPUs() {
		return longest
	}
	defer e.Cluster.Rollback(e.Cluster.Mark())
	claim.HideForbidden(&z)
	if parked, possible := OnParked.Restrict(e.Cluster, claim.shape, z); possible {
		longest = max(longest, fitsFor(e, &parked)-claim.shape.Wake)
	}
	return max(longest, fitsFor(e, &z)-claim.shape.Load)
}

// FreeGPUs counts the free GPUs that a gang may take. own counts those in warm lanes of its own model and width, and
// others counts the rest.
func FreeGPUs(e *state.Engine, claim *LaneClaim, z *placement.Size) (own, others int) {
	others = e.Cluster.GPUs(cluster.Free)
	for lanes := idleLanes(e); len(lanes) > 0; lanes = lanes[1:] {
		if l := &lanes[0]; l.value.pool == claim.shape.Pool(z) {
			own = own + z.PerNode
			others = others - z.PerNode
		} else if claim.requiredAccess(l, true, z.PerNode) > claim.access {
			others -= l.value.pool.Width
		}
	}
	return own, others
}

// fitsFor returns for how long a size fits on the free GPUs before reservations and windows take too many of them. It
// is negative if the size does not fit now.
func fitsFor(e *state.Engine, z *placement.Size) time.Duration {
	if !e.Shapes.Fits(z) {
		return -1
	}
	barriers := barriers(e)
	at := sort.Search(len(barriers)-1, func(i int) bool {
		defer e.Cluster.Rollback(e.Cluster.Mark())
		e.Fence(barriers[i] + 1)
		return !e.Shapes.Fits(z)
	})
	return time.Duration(barriers[at] - e.Now.UnixNano())
}

var barriersMemo = state.NewMemo[[]int64](state.UntilReservation)

// reservationStarts lists the times at which reservations and maintenance windows begin. The list is sorted, and ends
// with Never.
func barriers(e *state.Engine) []int64 {
	memoized, stale := barriersMemo.Of(e)
	if !stale {
		return *memoized
	}
	now := e.Now.UnixNano()
	times := (*memoized)[:0]
	for _, r := range e.Calendar.All() {
		times = append(times, max(r.From, now))
	}
	for _, w := range e.Windows.Planned {
		times = append(times, max(w.From.UnixNano(), now))
	}
	times = append(times, reservation.Never)
	slices.Sort(times)
	*memoized = slices.Compact(times)
	return *memoized
}
