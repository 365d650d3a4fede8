package reservation

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// EarliestWarm returns the earliest reservation on lanes that have the gang's model
// loaded, or nil if there are too few of them.
func (cal *Calendar) EarliestWarm(a Access, t placement.Timing, sizes []placement.Size) *Reservation {
	t.Load = 0
	return cal.earliestOnLanes(a, t, sizes, false)
}

// EarliestParked is EarliestWarm on the lanes that have the model loaded or parked.
func (cal *Calendar) EarliestParked(a Access, t placement.Timing, sizes []placement.Size) *Reservation {
	t.Load = t.Wake
	return cal.earliestOnLanes(a, t, sizes, true)
}

func (cal *Calendar) earliestOnLanes(a Access, t placement.Timing, sizes []placement.Size, orParked bool) *Reservation {
	cal.refresh()
	var best *Reservation
	for o := range cal.options(a, t, sizes) {
		limit := Never - 1
		if best != nil {
			limit = latestUsefulStart(best.Start, best.Until, o.duration)
		}
		if limit < cal.now.UnixNano() {
			continue
		}
		lanes := cal.warmLanes(cluster.Lanes{Pool: cluster.Pool{Model: t.Model, Width: o.PerNode}, OrParked: orParked}, &o, limit)
		if len(lanes) == 0 {
			continue
		}
		start := latest(lanes).at
		r := &Reservation{From: start, Start: start, Until: After(start, o.duration), Holds: make([]Hold, len(lanes))}
		for i, l := range lanes {
			r.Holds[i] = l.Hold
		}
		if !HitsWindow(r.Holds, o.access, r.Run()) {
			best = r
		}
	}
	return best
}

// warmLanes returns a lane for each member, with the latest lane last. It returns none if too few are free by the
// time limit. Among equal lanes, it prefers those on nodes with lower indexes.
func (cal *Calendar) warmLanes(pool cluster.Lanes, o *option, limit int64) []availability {
	cal.lanes = cal.lanes[:0]
	if o.Require < 0 && o.Segment == 0 || o.Members == 1 {
		// Fast path: the nodes that first have enough free GPUs usually have a free lane at that same time.
		first := cal.firstNodes(pool, o.Members, limit)
		if len(first) < o.Members {
			return nil
		}
		for _, n := range first {
			if l := cal.firstLane(n.index, pool, o); l.at == n.at {
				cal.lanes = append(cal.lanes, l)
			}
		}
		if len(cal.lanes) == o.Members {
			return cal.lanes
		}
		cal.lanes = cal.lanes[:0]
	}
	s := source{cal.poolTimes(pool), func(index int) availability { return cal.firstLane(index, pool, o) }}
	always := func(*cluster.Domain) bool { return true } // The lower bounds prune better than the domains' counts.
	cal.placer.Descend(cal.cluster.Root(), -1, o.Require, always, func(d *cluster.Domain) {
		domainLimit := limit
		if len(cal.lanes) > 0 && d.First() > latest(cal.lanes).Timeline.Node.Index() {
			domainLimit-- // This domain would lose a tie.
		}
		if at := cal.whenComplete(s, d, o, domainLimit); at != Never {
			lanes := firstLanes(cal.available(s, d, at), o)
			if len(cal.lanes) == 0 || latest(lanes).compare(latest(cal.lanes)) < 0 {
				cal.lanes = append(cal.lanes[:0], lanes...)
				limit = at
			}
		}
	})
	return cal.lanes
}

// firstNodes returns, in order, the count nodes of a pool that first have enough free GPUs.
func (cal *Calendar) firstNodes(pool cluster.Lanes, count int, limit int64) []nodeTime {
	first := cal.nodeTimes[:0]
	times := cal.times[pool.Width-1]
	now := cal.now.UnixNano()
	for index := range cal.cluster.PoolNodes(pool, cluster.Usable) {
		if times[index] > limit {
			continue
		}
		first = keepEarliest(first, count, nodeTime{index, max(times[index], now)})
		if len(first) == count {
			limit = first[count-1].at - 1
			if limit < now {
				break
			}
		}
	}
	cal.nodeTimes = first
	return first
}

// poolTimes returns when each node has enough free GPUs for a lane of a pool, indexed by Node.Index. The time is
// Never for nodes outside the pool.
func (cal *Calendar) poolTimes(pool cluster.Lanes) []int64 {
	times := cal.times[pool.Width-1]
	now := cal.now.UnixNano()
	bounds := slices.Grow(cal.firsts[:0], len(times))[:len(times)]
	for i := range bounds {
		bounds[i] = Never
	}
	for index := range cal.cluster.PoolNodes(pool, cluster.Usable) {
		bounds[index] = max(times[index], now)
	}
	cal.firsts = bounds
	return bounds
}

// firstLanes chooses the earliest lanes for all members, in whole segments. There must be enough lanes.
func firstLanes(lanes []availability, o *option) []availability {
	if o.Segment == 0 {
		slices.SortFunc(lanes, availability.compare)
		return lanes[:o.Members]
	}
	segments := slices.Collect(segmentsOf(lanes, o.Segment))
	slices.SortFunc(segments, func(a, tl []availability) int { return latest(a).compare(latest(tl)) })
	return slices.Concat(segments[:o.Members/o.Segment]...)
}

// firstLane returns a node's earliest lane of a pool; its time is Never if there is none.
func (cal *Calendar) firstLane(index int, pool cluster.Lanes, o *option) availability {
	tl := cal.timelines[index]
	best := availability{at: Never}
	if !o.accepts(tl.Node) {
		return best
	}
	var buffer [8]cluster.Mask
	for _, gpus := range tl.Node.AppendLanes(buffer[:0], pool) {
		at := max(cal.now.UnixNano(), cal.resourcesAt(tl, o.Need))
		for m := gpus; m != 0; m &= m - 1 {
			at = max(at, tl.expected(m.First()))
		}
		if at < best.at && !tl.HitsWindow(o.access, Span{at, After(at, o.duration)}) {
			best = availability{Hold{tl, gpus}, at}
		}
	}
	return best
}
