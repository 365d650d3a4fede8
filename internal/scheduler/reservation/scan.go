package reservation

import (
	"cmp"
	"iter"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// availability is a node and the time from which it can take a member. GPUs is set
// only for warm lanes.
type availability struct {
	Hold
	at int64
}

// source provides the times at which nodes can take a member. Searches compare the cheap bounds first, and so
// evaluate few nodes.
type source struct {
	// bounds has a lower bound on each node's time, by node index.
	bounds []int64
	// evaluate returns the exact time, which is Never if the node does not qualify.
	evaluate func(index int) availability
}

// stopScan is a limit that ends a scan, because no time is negative.
const stopScan = -1

// scan visits, in topology order, the nodes of a domain whose lower bound is at most limit. Each visit returns the
// new limit, and scan returns the last one.
func (s source) scan(d *cluster.Domain, limit int64, visit func(index int) int64) int64 {
	for _, index := range d.Indexes() {
		if s.bounds[index] <= limit {
			limit = visit(index)
		}
	}
	for _, child := range d.Children() {
		limit = s.scan(child, limit, visit)
		if limit == stopScan {
			break
		}
	}
	return limit
}

// mayHave reports whether, judging by the lower bounds, count nodes of a domain may be available by the time limit.
func (s source) mayHave(d *cluster.Domain, count int, limit int64) bool {
	s.scan(d, limit, func(int) int64 {
		count--
		if count == 0 {
			return stopScan
		}
		return limit
	})
	return count <= 0
}

// available lists the nodes of a domain that can take a member by the time limit. The result is valid until the next search.
func (cal *Calendar) available(s source, d *cluster.Domain, limit int64) []availability {
	cal.scratch = cal.scratch[:0]
	s.scan(d, limit, func(index int) int64 {
		if a := s.evaluate(index); a.at <= limit {
			cal.scratch = append(cal.scratch, a)
		}
		return limit
	})
	return cal.scratch
}

// whenComplete returns the first time at which a domain has nodes for all members, in whole segments. It returns
// Never if that is later than limit.
func (cal *Calendar) whenComplete(s source, d *cluster.Domain, opt *option, limit int64) int64 {
	if !s.mayHave(d, opt.Members, limit) {
		return Never
	}
	// Keep the times of the earliest segments. Without segments, each node counts as one.
	want := opt.Members / max(1, opt.Segment)
	cal.nodeTimes = cal.nodeTimes[:0]
	add := func(at int64) int64 {
		if at <= limit {
			cal.nodeTimes = keepEarliest(cal.nodeTimes, want, nodeTime{at: at})
			if len(cal.nodeTimes) == want {
				limit = cal.nodeTimes[want-1].at - 1
			}
		}
		return limit
	}
	if opt.Segment == 0 {
		s.scan(d, limit, func(index int) int64 { return add(s.evaluate(index).at) })
	} else {
		mayHave := func(d *cluster.Domain) bool { return s.mayHave(d, opt.Segment, limit) }
		cal.placer.Descend(d, opt.Require, len(cal.cluster.Levels())-1, mayHave, func(leaf *cluster.Domain) {
			for segment := range segmentsOf(cal.available(s, leaf, limit), opt.Segment) {
				add(latest(segment).at)
			}
		})
	}
	if len(cal.nodeTimes) < want {
		return Never
	}
	return cal.nodeTimes[want-1].at
}

// nodeTime is a node's index and a time.
type nodeTime struct {
	index int
	at    int64
}

// keepEarliest inserts n into a list that is sorted by time, after any entries with the same time. It keeps only the
// first count entries. If the list is full, n must be earlier than its last entry.
func keepEarliest(list []nodeTime, count int, n nodeTime) []nodeTime {
	if len(list) < count {
		list = append(list, n)
	}
	i := len(list) - 1
	for ; i > 0 && list[i-1].at > n.at; i-- {
		list[i] = list[i-1]
	}
	list[i] = n
	return list
}

// segmentsOf splits nodes, which are in topology order, into segments within one leaf
// each, the earliest nodes together. It reorders the nodes of each leaf.
func segmentsOf(open []availability, size int) iter.Seq[[]availability] {
	return func(yield func([]availability) bool) {
		for rest := open; len(rest) >= size; {
			n := 1
			for n < len(rest) && placement.SameLeaf(rest[n].Timeline.Node, rest[0].Timeline.Node) {
				n++
			}
			slices.SortFunc(rest[:n], availability.compare)
			for at := 0; at+size <= n; at += size {
				if !yield(rest[at : at+size]) {
					return
				}
			}
			rest = rest[n:]
		}
	}
}

// latest returns the last node of a sorted list.
func latest(nodes []availability) availability { return nodes[len(nodes)-1] }

// compare orders by time, then by node index.
func (a availability) compare(b availability) int {
	if a.at != b.at {
		return cmp.Compare(a.at, b.at)
	}
	return cmp.Compare(a.Timeline.Node.Index(), b.Timeline.Node.Index())
}
