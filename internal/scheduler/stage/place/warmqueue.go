package place

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// warmStart is a gang's projected start on lanes that have its model.
type warmStart struct {
	at   int64
	run  time.Duration
	size *placement.Size
	// inGap is set if the gang would end before a later reservation or maintenance window on its lanes.
	inGap bool
}

var warmStartsMemo = state.NewMemoMap[*state.ShapeClass, map[*state.Pending]warmStart](state.UntilReservation)

// projectedWarmStart returns when a gang without a reservation would start if it queued for warm lanes. It reports
// false if that is later than a load would end. It also does if the lanes seem to be free now: a gang that has not
// started on them cannot use them.
func projectedWarmStart(e *state.Engine, pending *state.Pending) (warmStart, bool) {
	class := pending.Subqueue.Class
	starts := warmStartsMemo.Get(e, class, func() map[*state.Pending]warmStart { return projectWarmStarts(e, class) })
	start, found := starts[pending]
	return start, found && start.at > e.Now.UnixNano()
}

// projectWarmStarts deals the lanes that a class can use to the pending gangs of its model, in queue order, for one
// load time. Lanes that are still loading count from the end of their first run. It returns the starts of the class's gangs.
//
// Unlike a reservation, a projected start holds no GPUs and ignores topology. That makes it cheap enough for every
// gang of a batch.
func projectWarmStarts(e *state.Engine, class *state.ShapeClass) map[*state.Pending]warmStart {
	lanes := newWarmLanes(e, class)
	if len(lanes.byWidth) == 0 {
		return nil
	}
	starts := make(map[*state.Pending]warmStart)
	lines := contenders(e, class)
	for len(lines) > 0 {
		line := lines[0]
		pending := line.gangs[0]
		line.gangs = line.gangs[1:]
		if !e.Calendar.Has(pending.Reservation) && admit.Runnable(e, pending) {
			start, found := lanes.take(pending, protect.AccessOf(e, pending))
			if !found {
				line.gangs = nil // The line's other gangs need the same lanes.
			} else if pending.Subqueue.Class == class {
				starts[pending] = start
			}
		}
		if len(line.gangs) == 0 {
			lines = lines[1:]
			continue
		}
		line.key = order.TenantSortKey(e, pending.Tenant, 0, line.gangs[0].Seq)
		replaceFirst(lines, line, contender.compare)
	}
	return starts
}

// contender holds the rest of a subqueue, with the position of its first gang.
type contender struct {
	gangs []*state.Pending
	tier  int
	key   order.SortKey
}

func (a contender) compare(b contender) int {
	return cmp.Or(cmp.Compare(a.tier, b.tier), a.key.Compare(b.key))
}

// contenders lists, in queue order, the subqueues of a class's tier and of higher tiers that have the class's model.
func contenders(e *state.Engine, class *state.ShapeClass) (out []contender) {
	for _, t := range e.Tiers[:class.Tier.Index+1] {
		for _, c := range t.ShapeClasses {
			if c.Shape.Lane != class.Shape.Lane || c.Shape.Warmup || c.RequestedGPUs == 0 {
				continue
			}
			for _, q := range c.Subqueues {
				out = append(out, contender{q.All(), t.Index, order.TenantSortKey(e, q.Tenant, 0, q.All()[0].Seq)})
			}
		}
	}
	slices.SortFunc(out, contender.compare)
	return out
}

// replaceFirst replaces the first element of a sorted slice, and keeps the slice sorted.
func replaceFirst[T any](sorted []T, item T, compare func(a, b T) int) {
	at := sort.Search(len(sorted)-1, func(i int) bool { return compare(sorted[i+1], item) > 0 })
	copy(sorted, sorted[1:at+1])
	sorted[at] = item
}

// warmLanes holds the lanes of a projection. Those of each width are sorted by the time at which they become free.
type warmLanes struct {
	now     time.Time
	limit   int64 // the latest start that is not later than a load would end
	byWidth map[int][]*warmLane
}

// warmLane is a lane on which gangs are expected to take pace times their estimates.
type warmLane struct {
	reservation.Opening
	pace float64
}

func (a *warmLane) compare(b *warmLane) int { return cmp.Compare(a.From, b.From) }

func newWarmLanes(e *state.Engine, class *state.ShapeClass) warmLanes {
	s := class.Shape
	lanes := warmLanes{now: e.Now, limit: e.Now.Add(s.Load).UnixNano(), byWidth: make(map[int][]*warmLane)}
	for _, size := range s.Sizes {
		if lanes.byWidth[size.PerNode] != nil {
			continue
		}
		for _, o := range e.Calendar.Openings(s.Lane, size.Request, lanes.limit) {
			lanes.byWidth[size.PerNode] = append(lanes.byWidth[size.PerNode], &warmLane{o, paceOn(e, o.Hold)})
		}
	}
	return lanes
}

// paceOn returns the factor by which a lane's run is known to exceed its estimate, or 1. The gangs of a batch tend to
// be wrong by the same factor. A run that loaded the model does not count, because a slow load extends its estimate too.
func paceOn(e *state.Engine, lane reservation.Hold) float64 {
	for _, s := range e.Runs.ByNode[lane.Timeline.Node] {
		if r := s.Run; r != nil && s.GPUs == lane.GPUs && !r.Cold {
			return max(1, float64(r.Estimate)/float64(contract.Extended(contract.StatedEstimate(r.Spec))))
		}
	}
	return 1
}

// take gives a gang the first free lanes of the size at which it ends soonest. It reports false if it cannot start by the limit.
func (w warmLanes) take(pending *state.Pending, a reservation.Access) (best warmStart, found bool) {
	timing := pending.Timing(w.now)
	for i := range pending.Sizes {
		size := &pending.Sizes[i]
		lanes := w.byWidth[size.PerNode]
		if len(lanes) == 0 || len(lanes) < size.Members {
			continue
		}
		last := lanes[size.Members-1]
		run := timing.Restore + timing.RunTime(*size, last.Timeline.Node.Model)
		end := reservation.After(last.From, run)
		closes := slices.ContainsFunc(lanes[:size.Members], func(l *warmLane) bool {
			return l.Until < end || l.Timeline.HitsWindow(a, reservation.Span{From: last.From, Until: end})
		})
		if last.From <= w.limit && !closes && (!found || end < reservation.After(best.at, best.run)) {
			best = warmStart{at: last.From, run: run, size: size, inGap: last.Until != reservation.Never}
			found = true
		}
	}
	if !found {
		return best, false
	}
	lanes := w.byWidth[best.size.PerNode]
	for range best.size.Members {
		l := lanes[0]
		l.From = reservation.After(best.at, time.Duration(min(float64(best.run)*l.pace, float64(contract.MaxEstimate))))
		replaceFirst(lanes, l, (*warmLane).compare)
	}
	return best, true
}
