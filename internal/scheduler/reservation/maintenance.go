package reservation

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// Span is a time interval, in Unix nanoseconds.
type Span struct{ From, Until int64 }

// SetWindows replaces a node's upcoming maintenance windows, which are ordered by start.
func (cal *Calendar) SetWindows(tl *Timeline, windows []Span) {
	tl.windows = windows
	at := slices.Index(cal.withWindows, tl)
	switch {
	case at < 0 && len(tl.windows) > 0:
		cal.withWindows = append(cal.withWindows, tl)
	case at >= 0 && len(tl.windows) == 0:
		cal.withWindows = slices.Delete(cal.withWindows, at, at+1)
	}
}

// HitsWindow reports whether any node of a placement has a maintenance window that begins before end.
func HitsWindow(holds []Hold, end int64) bool {
	return slices.ContainsFunc(holds, func(h Hold) bool { return h.Timeline.HitsWindow(end) })
}

// HitsWindow reports whether the node has a maintenance window that begins before end.
func (tl *Timeline) HitsWindow(end int64) bool {
	return len(tl.windows) > 0 && tl.windows[0].From < end
}

// HideWindows marks the free GPUs of nodes that have a maintenance window before end as allocated. Call it within a
// cluster trial.
func (cal *Calendar) HideWindows(end int64) {
	for _, tl := range cal.withWindows {
		if free := tl.Node.Free(); free != 0 && tl.HitsWindow(end) {
			cal.cluster.Allocate(tl.Node, free, gang.Need{})
		}
	}
}

// change is an event in a sweep over time: from at on, the availability in a group changes by delta.
type change struct {
	at    int64
	group int
	delta int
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
		changes = o.Timeline.appendChanges(changes, group, opt.PerNode, max(o.at, cal.now.UnixNano()), opt.duration)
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

// appendChanges appends the times at which a node becomes able, or stops being able, to start a member of k GPUs and
// the given duration. The node is free no earlier than from.
func (tl *Timeline) appendChanges(out []change, group, k int, from int64, duration time.Duration) []change {
	if !tl.hasReservations && len(tl.windows) == 0 {
		return append(out, change{from, group, 1})
	}
	for _, s := range tl.slots(k, duration) {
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
