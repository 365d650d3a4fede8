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
// negative if no such gang can start. hide marks the GPUs that are unavailable before a time as allocated.
func LongestRun(e *state.Engine, rules *EvictionRules, size placement.Size, hide func(until int64)) time.Duration {
	if !e.Placer.HasNodes(&size.Request) {
		return -1
	}
	if !rules.shape.LoadMatters {
		return fitsFor(e, &size, hide)
	}
	warm := size
	warm.Warm = rules.shape.Lane
	longest := fitsFor(e, &warm, hide)
	if own, others := FreeGPUs(e, rules, &size); others == 0 || own+others < size.GPUs() {
		return longest
	}
	defer e.Cluster.Rollback(e.Cluster.Mark())
	rules.HideForbidden(&size)
	if parked, possible := OnParked.Restrict(e.Cluster, rules.shape, size); possible {
		longest = max(longest, fitsFor(e, &parked, hide)-rules.shape.Wake)
	}
	return max(longest, fitsFor(e, &size, hide)-rules.shape.Load)
}

// FreeGPUs counts the free GPUs that a gang may take. own counts those in warm lanes of its own model and width, and
// others counts the rest.
func FreeGPUs(e *state.Engine, rules *EvictionRules, size *placement.Size) (own, others int) {
	others = e.Cluster.GPUs(cluster.Free)
	for lanes := idleLanes(e); len(lanes) > 0; lanes = lanes[1:] {
		if l := &lanes[0]; l.value.pool == rules.shape.Pool(size) {
			own += size.PerNode
			others -= size.PerNode
		} else if rules.requiredAccess(l, true, size.PerNode) > rules.access {
			others -= l.value.pool.Width
		}
	}
	return own, others
}

// fitsFor returns for how long a size fits on the free GPUs before reservations and windows take too many of them. It
// is negative if the size does not fit now.
func fitsFor(e *state.Engine, size *placement.Size, hide func(until int64)) time.Duration {
	if !e.Shapes.Fits(size) {
		return -1
	}
	starts := reservationStarts(e)
	at := sort.Search(len(starts)-1, func(i int) bool {
		defer e.Cluster.Rollback(e.Cluster.Mark())
		hide(starts[i] + 1)
		return !e.Shapes.Fits(size)
	})
	return time.Duration(starts[at] - e.Now.UnixNano())
}

var reservationStartsMemo = state.NewMemo[[]int64](state.UntilReservation)

// reservationStarts lists the times at which reservations and maintenance windows begin. The list is sorted, and ends
// with Never.
func reservationStarts(e *state.Engine) []int64 {
	memoized, stale := reservationStartsMemo.Of(e)
	if !stale {
		return *memoized
	}
	now := e.Now.UnixNano()
	times := (*memoized)[:0]
	for _, r := range e.Calendar.All() {
		times = append(times, max(r.From, now))
	}
	for _, pending := range e.Windows.Planned {
		times = append(times, max(pending.From.UnixNano(), now))
	}
	if len(e.Windows.Tenants) > 0 {
		times = append(times, now) // A tenant window can exclude a gang long before it begins.
	}
	times = append(times, reservation.Never)
	slices.Sort(times)
	*memoized = slices.Compact(times)
	return *memoized
}
