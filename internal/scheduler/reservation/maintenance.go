package reservation

import (
	"cmp"
	"math"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// Span is a time interval, in Unix nanoseconds.
type Span struct{ From, Until int64 }

// change is an event in a sweep over time: from at on, the availability in a group changes by delta.
type change struct {
	at    int64
	group int
	delta int
}

// whenBetweenWindows is whenFree for a cluster with windows. It first lets each node wait out its own windows, which is
// much cheaper than whenOpen. That result is exact unless a node that was ready sooner is in a window by then.
func (cal *Calendar) whenBetweenWindows(d *cluster.Domain, opt *option, limit int64) int64 {
	now := cal.now.UnixNano()
	afterWindows := func(index int) availability {
		a := cal.availability(index, opt)
		if a.at != Never {
			a.at = a.Timeline.afterWindows(max(a.at, now), opt.stay)
		}
		return a
	}
	at := cal.whenComplete(source{cal.times[opt.PerNode-1], afterWindows}, d, opt, limit)
	closesBefore := func(tl *Timeline) bool {
		return tl.afterWindows(at, opt.stay) > at && tl.afterWindows(now, opt.stay) <= at
	}
	if at != Never && slices.ContainsFunc(cal.withWindows, closesBefore) {
		return cal.whenOpen(d, opt, limit)
	}
	return at
}

// afterWindows returns the first time, from at on, at which the node's windows let a stay begin.
func (tl *Timeline) afterWindows(at int64, member stay) int64 {
	for before := int64(math.MinInt64); before != at; {
		before = at
		for i := range tl.windows {
			if s, closed := tl.windows[i].closedTo(member); closed && s.From < After(at, member.duration) && at < s.Until {
				at = s.Until
			}
		}
	}
	return at
}

// whenOpen is whenFree for nodes whose availability may be interrupted by maintenance
// windows or later reservations.
func (cal *Calendar) whenOpen(d *cluster.Domain, opt *option, limit int64) int64 {
	open := cal.available(cal.anyGPUs(opt), d, limit)
	if len(open) < opt.Members {
		return Never
	}
	changes := make([]change, 0, len(open))
	group := 0
	for i, o := range open {
		if opt.Segment > 0 && i > 0 && !placement.SameLeaf(o.Timeline.Node, open[i-1].Timeline.Node) {
			group++
		}
		changes = o.Timeline.appendChanges(changes, group, opt.PerNode, max(o.at, cal.now.UnixNano()), opt.stay)
	}
	slices.SortFunc(changes, func(a, tl change) int { return cmp.Compare(a.at, tl.at) })
	counts := make([]int, group+1)
	segment := max(1, opt.Segment)
	members := 0
	for i, c := range changes {
		members -= counts[c.group] / segment * segment
		counts[c.group] += c.delta
		members += counts[c.group] / segment * segment
		if members >= opt.Members && c.at <= limit && (i+1 == len(changes) || changes[i+1].at > c.at) {
			return c.at
		}
	}
	return Never
}

// appendChanges appends the times at which a node becomes able, or stops being able, to start a member of k GPUs for
// a stay. The node is free no earlier than from.
func (tl *Timeline) appendChanges(out []change, group, k int, from int64, member stay) []change {
	if !tl.hasReservations && len(tl.windows) == 0 {
		return append(out, change{from, group, 1})
	}
	for _, s := range tl.slots(k, member) {
		if s.Until < from {
			continue
		}
		out = append(out, change{max(s.From, from), group, 1})
		if s.Until != Never {
			out = append(out, change{s.Until + 1, group, -1})
		}
	}
	return out
}
