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
func (cal *Calendar) SetWindows(b *Timeline, windows []Span) {
	b.windows = windows
	at := slices.Index(cal.withWindows, b)
	switch {
	case at < 0 && len(b.windows) > 0:
		cal.withWindows = append(cal.withWindows, b)
	case at >= 0 && len(b.windows) == 0:
		cal.withWindows = slices.Delete(cal.withWindows, at, at+1)
	}
}

// HitsWindow reports whether any node of a placement has a maintenance window that begins before end.
func HitsWindow(p []Hold, end int64) bool {
	return slices.ContainsFunc(p, func(h Hold) bool { return h.Timeline.HitsWindow(end) })
}

// HitsWindow reports whether the node has a maintenance window that begins before end.
func (b *Timeline) HitsWindow(end int64) bool { return len(b.windows) > 0 && b.windows[0].From < end }

// HideWindows marks the free GPUs of nodes that have a maintenance window before end as allocated. Call it within a
// cluster trial.
func (cal *Calendar) FenceWindows(end int64) {
	for _, b := range cal.withWindows {
		if free := b.Node.Free(); free != 0 && b.HitsWindow(end) {
			cal.cluster.Allocate(b.Node, free, gang.Need{})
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
func (cal *Calendar) whenOpen(d *cluster.Domain, z *option, by int64) int64 {
	open := cal.available(cal.anyGPUs(z), d, by)
	if len(open) < z.Members {
		return Never
	}
	changes := make([]change, 0, len(open))
	group := 0
	for i, o := range open {
		if z.Segment > 0 && i > 0 && !placement.SameLeaf(o.Timeline.Node, open[i-1].Timeline.Node) {
			group++
		}
		changes = o.Timeline.changes(changes, group, z.PerNode, max(o.at, cal.now.UnixNano()), z.duration)
	}
	slices.SortFunc(changes, func(a, b change) int { return cmp.Compare(a.at, b.at) })
	counts := make([]int, group+1)
	segment := max(1, z.Segment)
	members := 0
	for i, c := range changes {
		members -= counts[c.group] / segment * segment
		counts[c.group] += c.delta
		members += counts[c.group] / segment * segment
		if members >= z.Members && c.at <= by && (i+1 == len(changes) || changes[i+1].at > c.at) {
			return c.at
		}
	}
	return Never
}

// appendChanges appends the times at which a node becomes able, or stops being able, to start a member of k GPUs and
// the given duration. The node is free no earlier than from.
func (b *Timeline) changes(out []change, group, k int, from int64, duration time.Duration) []change {
	if !b.overlaid && len(b.windows) == 0 {
		return append(out, change{from, group, 1})
	}
	for _, s := range b.slots(k, duration) {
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
