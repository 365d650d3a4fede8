package staging

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// slot is a vacancy, which is space for one member on a node, together with its price. The price is the estimated
// time until a member could run there.
type slot struct {
	scheduler.Vacancy
	locality            locality
	downloadTime, price time.Duration
	// stalledFor is the time for which an arriving version has made no progress.
	stalledFor time.Duration
	taken      bool
}

// fits reports whether one gang fits on slots of this locality or a better one.
func fits(slots []slot, r placement.Request, worst locality) bool {
	return len(gatherSlots(slots, r, r.Require, 1, func(s *slot) bool { return s.locality <= worst })) > 0
}

// cheapestSlots chooses slots for up to the given number of gangs. Among choices that start the last gang equally early,
// it prefers narrow domains, as placement does.
func cheapestSlots(slots []slot, r placement.Request, gangs int) (out []slot) {
	slices.SortFunc(slots, func(a, b slot) int {
		return cmp.Or(cmp.Compare(a.price, b.price), cmp.Compare(a.FreeIn, b.FreeIn), cmp.Compare(a.Node.Index(), b.Node.Index()))
	})
	var limit time.Duration
	worst := onDisk
	for _, s := range gatherSlots(slots, r, r.Require, gangs, func(*slot) bool { return true }) {
		limit = max(limit, s.price)
		worst = max(worst, s.locality)
	}
	affordable := func(s *slot) bool { return !s.taken && s.price <= limit && s.locality <= worst }
	for level := r.Narrowest; level >= r.Require; level-- {
		for _, s := range gatherSlots(slots, r, level, gangs-len(out)/r.Members, affordable) {
			s.taken = true
			out = append(out, *s)
		}
	}
	return out
}

// group identifies the nodes that can share a gang or a segment of one: they have the same topology domain and GPU model.
type group struct {
	domain *cluster.Domain
	model  string
}

func groupOf(n *cluster.Node, level int) group {
	if level < 0 {
		return group{model: n.Model}
	}
	return group{n.Domain(level), n.Model}
}

// gatherSlots scans the usable slots in order, and returns the first ones that complete up to the given number of gangs.
// Each gang gets distinct nodes of one GPU model, within one domain of the given level.
func gatherSlots(slots []slot, r placement.Request, level, gangs int, usable func(*slot) bool) (out []*slot) {
	segments, members := make(map[group][]*slot), make(map[group][]*slot)
	collected := make(map[*cluster.Node]bool)
	for i := 0; i < len(slots) && len(out) < gangs*r.Members; i++ {
		s := &slots[i]
		if collected[s.Node] || !usable(s) {
			continue
		}
		collected[s.Node] = true
		leaf := groupOf(s.Node, len(s.Node.Domains)-1)
		domain := groupOf(s.Node, level)
		segments[leaf] = append(segments[leaf], s)
		if len(segments[leaf]) < r.Segment {
			continue
		}
		members[domain] = append(members[domain], segments[leaf]...)
		segments[leaf] = segments[leaf][:0]
		if len(members[domain]) < r.Members {
			continue
		}
		for _, m := range members[domain] {
			delete(collected, m.Node)
		}
		out = append(out, members[domain]...)
		members[domain] = members[domain][:0]
	}
	return out
}
