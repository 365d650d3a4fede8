package reservation

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// lane is a warm lane and the time at which it becomes available.
type lane struct {
	Hold
	at int64
}

// EarliestWarm returns the earliest reservation on lanes that have the gang's model
// loaded, or nil if there are too few of them.
func (cal *Calendar) EarliestWarm(t placement.Timing, sizes []placement.Size) *Reservation {
	cal.refresh()
	t.Load = 0
	var best *Reservation
	for o := range cal.options(t, sizes) {
		lanes := cal.firstComplete(cal.warmLanes(t.Model, o), o.Request)
		if lanes == nil {
			continue
		}
		start := lanes[len(lanes)-1].at
		r := &Reservation{From: start, Start: start, Until: After(start, o.lasts), Holds: make([]Hold, len(lanes))}
		for i, l := range lanes {
			r.Holds[i] = l.Hold
		}
		if !HitsWindow(r.Holds, r.Until) && (best == nil || r.Start < best.Start || r.Start == best.Start && r.Until < best.Until) {
			best = r
		}
	}
	return best
}

// warmLanes lists the first available lane of each node, earliest first. It lists only
// as many as the gang has members if those are certain to be the answer.
func (cal *Calendar) warmLanes(model string, o option) []lane {
	if o.PerNode > len(cal.times) {
		return nil
	}
	pool := cluster.Pool{Model: model, Width: o.PerNode}
	cal.lanes = cal.lanes[:0]
	if o.Require < 0 && o.Segment == 0 {
		first := cal.firstNodes(pool, o.Members)
		for _, n := range first {
			if l := cal.firstLane(cal.timelines[n.index], pool, &o); l.at == n.at {
				cal.lanes = append(cal.lanes, l)
			}
		}
		if len(cal.lanes) == len(first) {
			return cal.lanes
		}
		cal.lanes = cal.lanes[:0]
	}
	for index := range cal.cluster.PoolNodes(pool, cluster.Usable) {
		if l := cal.firstLane(cal.timelines[index], pool, &o); l.at != Never {
			cal.lanes = append(cal.lanes, l)
		}
	}
	slices.SortFunc(cal.lanes, func(a, b lane) int {
		if a.at != b.at {
			return cmp.Compare(a.at, b.at)
		}
		return cmp.Compare(a.Timeline.Node.Index(), b.Timeline.Node.Index())
	})
	return cal.lanes
}

// nodeTime is a lower bound on when a node has a lane available.
type nodeTime struct {
	index int
	at    int64
}

// firstNodes returns, in order, the count nodes of a pool that first have enough free GPUs.
func (cal *Calendar) firstNodes(pool cluster.Pool, count int) []nodeTime {
	cal.nodeTimes = slices.Grow(cal.nodeTimes[:0], count)
	first, times := cal.nodeTimes, cal.times[pool.Width-1]
	limit, now := Never, cal.now.UnixNano()
	for index := range cal.cluster.PoolNodes(pool, cluster.Usable) {
		at := max(times[index], now)
		if at >= limit {
			continue
		}
		first = first[:min(len(first)+1, count)]
		i := len(first) - 1
		for ; i > 0 && first[i-1].at > at; i-- {
			first[i] = first[i-1]
		}
		if first[i] = (nodeTime{index, at}); len(first) == count {
			limit = first[count-1].at
		}
	}
	return first
}

// firstLane returns the node's earliest lane of a pool; its time is Never if there is none.
func (cal *Calendar) firstLane(b *Timeline, pool cluster.Pool, o *option) lane {
	best := lane{at: Never}
	if n := b.Node; n.Model != o.on || !n.GoneAt.IsZero() || n.MemoryMiB < o.MemoryMiB || !o.Accepts(n, cluster.Usable) {
		return best
	}
	var buffer [8]cluster.Mask
	for _, gpus := range b.Node.AppendLanes(buffer[:0], pool) {
		at := max(cal.now.UnixNano(), cal.resourcesAt(b, o.Need))
		for m := gpus; m != 0; m &= m - 1 {
			at = max(at, b.expected(m.First()))
		}
		if at < best.at && !b.HitsWindow(After(at, o.lasts)) {
			best = lane{Hold{b, gpus}, at}
		}
	}
	return best
}

// firstComplete takes lanes in order until one required domain has whole segments
// for all members. The last lane of the result is the latest.
func (cal *Calendar) firstComplete(lanes []lane, r placement.Request) []lane {
	if len(lanes) < r.Members {
		return nil
	}
	if r.Require < 0 && r.Segment == 0 {
		return lanes[:r.Members]
	}
	partial, whole := make(map[*cluster.Domain][]lane), make(map[*cluster.Domain][]lane)
	for _, l := range lanes {
		leaf, domain := cal.placer.Leaf(l.Timeline.Node), cal.cluster.Root()
		if r.Require >= 0 {
			domain = l.Timeline.Node.Domain(r.Require)
		}
		if partial[leaf] = append(partial[leaf], l); len(partial[leaf]) < r.Segment {
			continue
		}
		whole[domain], partial[leaf] = append(whole[domain], partial[leaf]...), partial[leaf][:0]
		if len(whole[domain]) == r.Members {
			return whole[domain]
		}
	}
	return nil
}
