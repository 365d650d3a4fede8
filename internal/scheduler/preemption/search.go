package preemption

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// search finds victims within one domain.
type search struct {
	sel           *Selector
	members       int // the number of members
	gpusPerMember int // GPUs per member
	// segment is the number of members that must share a leaf, or 0. If it is set, hosts is sorted by leaf.
	segment int
	need    gang.Need
	// resourceLimited is set if CPU or memory may run out before GPUs.
	resourceLimited bool
	hosts           []*host
	// fitting counts the hosts that fit a member without any preemption. crowded lists the others.
	fitting    int
	crowded    []*host
	candidates []Candidate
	// hostsOf lists, for each candidate, the hosts on which it holds resources.
	hostsOf [][]*host
	chosen  []bool // whether each entry of candidates is a victim
	// spent is the amount that the chosen candidates have drawn from each budget.
	spent map[*Budget]float64
	// cutoff is a time. The search cannot use GPUs that are reserved before it.
	cutoff int64
	// hostBuf, hostsOfBuf and occupants are the backing arrays of hosts, hostsOf and host.on. While the hosts
	// are being collected, byNode holds them, indexed by Node.Index. Only its entries from first to last are in use.
	hostBuf     []host
	hostsOfBuf  []*host
	occupants   []occupant
	byNode      []*host
	first, last int
}

// host is a node with its free resources.
type host struct {
	node *cluster.Node
	free cluster.Mask
	left cluster.Resources
	// on lists the candidates that hold resources on the node, cheapest first.
	on           []occupant
	maxOccupants int // an upper bound on the length of on
	// price is the additional loss needed to fit a member here, given the victims chosen so far. It is infinite if no
	// member can fit. taken is set once the host is assigned a member.
	price float64
	taken bool
}

// occupant is the resources that a candidate holds on one node.
type occupant struct {
	candidate int
	gpus      cluster.Mask
	need      gang.Need
}

// vacancy is the resources that would be free on a host.
type vacancy struct {
	free cluster.Mask
	left cluster.Resources
}

// with returns v plus the resources of an occupant.
func (h *host) with(v vacancy, occ occupant) vacancy {
	v.free |= occ.gpus
	if occ.need != (gang.Need{}) {
		v.left = v.left.Plus(h.node.Cost(occ.need))
	}
	return v
}

// suffices reports whether a vacancy on a host fits a member.
func (s *search) suffices(h *host, v vacancy) bool {
	return v.free.Count() >= s.gpusPerMember && (!s.resourceLimited || h.node.Accommodates(v.left, s.need))
}

// newSearch starts a search over the nodes that already fit a member and the nodes that have candidates. The entries
// of each candidate in releases must be adjacent. Nodes whose windows rule out the preemptor are
// skipped. newSearch invalidates the previous search.
func (sel *Selector) newSearch(q *Query, d *cluster.Domain, model string, releases []release) *search {
	s := &sel.search
	size := q.Size
	s.cutoff = sel.calendar.Cutoff(q.YieldsAt)
	s.sel = sel
	s.members = size.Members
	s.gpusPerMember = size.PerNode
	s.segment = size.Segment
	s.need = size.Need
	s.resourceLimited = sel.placer.ResourceLimited(&size.Request, model)
	free := sel.placer.Eligible(d, size.Request, model, cluster.Free)
	nodes, _ := sel.calendar.Extent()
	s.reset(len(free)+len(releases), nodes)
	for _, n := range free {
		if !sel.calendar.Timeline(n).HitsWindow(q.Access, q.span()) {
			s.hostOf(n)
		}
	}
	for _, rel := range releases {
		s.hostOf(rel.seat.Node).maxOccupants++
	}
	for i := range s.hostBuf {
		if h := &s.hostBuf[i]; size.Warm != "" && !h.node.HasFreeLane(size.Lanes()) {
			h.free = 0 // The gang needs a warm lane, so the free GPUs are of no use.
		}
	}
	s.addCandidates(releases)
	s.collectHosts()
	if s.segment > 0 {
		slices.SortStableFunc(s.hosts, func(a, b *host) int {
			return cmp.Compare(sel.placer.Leaf(a.node).First(), sel.placer.Leaf(b.node).First())
		})
	}
	return s
}

// reset clears the search, and sizes its buffers for the given numbers of hosts and nodes.
func (s *search) reset(hosts, nodes int) {
	s.hostBuf = slices.Grow(s.hostBuf[:0], hosts)
	s.byNode = slices.Grow(s.byNode[:0], nodes)[:nodes] // All entries are nil.
	s.hosts = s.hosts[:0]
	s.crowded = s.crowded[:0]
	s.fitting = 0
	s.candidates = s.candidates[:0]
	s.hostsOf = s.hostsOf[:0]
	s.hostsOfBuf = s.hostsOfBuf[:0]
	s.chosen = s.chosen[:0]
	s.first = nodes
	s.last = -1
	clear(s.spent)
}

// hostOf returns the host of a node, and creates it if necessary.
func (s *search) hostOf(n *cluster.Node) *host {
	i := n.Index()
	if s.byNode[i] == nil {
		s.hostBuf = append(s.hostBuf, host{node: n, free: n.Free() &^ s.sel.calendar.Timeline(n).ReservedBefore(s.cutoff), left: n.Remaining(cluster.Free)})
		s.byNode[i] = &s.hostBuf[len(s.hostBuf)-1]
		s.first = min(s.first, i)
		s.last = max(s.last, i)
	}
	return s.byNode[i]
}

// addCandidates records the candidates and their resources on each host.
func (s *search) addCandidates(releases []release) {
	s.hostsOfBuf = slices.Grow(s.hostsOfBuf, len(releases))
	s.occupants = slices.Grow(s.occupants[:0], len(releases))
	for _, rel := range releases {
		h := s.hostOf(rel.seat.Node)
		c := len(s.candidates) - 1
		if c < 0 || s.candidates[c].Run != rel.Run {
			c++
			s.candidates = append(s.candidates, *rel.Candidate)
			s.hostsOf = append(s.hostsOf, nil)
			s.chosen = append(s.chosen, false)
		}
		if h.on == nil {
			at := len(s.occupants)
			s.occupants = s.occupants[:at+h.maxOccupants]
			h.on = s.occupants[at:at]
		}
		if last := len(h.on) - 1; last >= 0 && h.on[last].candidate == c { // The candidate has two members on this node.
			h.on[last].gpus |= rel.gpus
			h.on[last].need = h.on[last].need.Plus(rel.seat.Need)
			continue
		}
		h.on = append(h.on, occupant{c, rel.gpus, rel.seat.Need})
		s.hostsOfBuf = append(s.hostsOfBuf, h)
		s.hostsOf[c] = s.hostsOfBuf[len(s.hostsOfBuf)-len(s.hostsOf[c])-1:]
	}
}

// collectHosts lists the hosts in node order, and separates the crowded hosts from those that already fit a member.
func (s *search) collectHosts() {
	for i := s.first; i <= s.last; i++ {
		h := s.byNode[i]
		if h == nil {
			continue
		}
		s.byNode[i] = nil
		s.hosts = append(s.hosts, h)
		if s.suffices(h, vacancy{h.free, h.left}) {
			s.fitting++
		} else {
			s.crowded = append(s.crowded, h)
		}
	}
}

// victims returns the cheapest set of candidates that frees enough resources, or nil. It may skip sets that are no
// better than incumbent.
func (s *search) victims(incumbent *victimSet) *victimSet {
	if !s.enoughFrom(0) {
		return nil
	}
	if len(s.candidates) <= maxExact {
		return s.exact(incumbent)
	}
	s.sel.truncated++
	return s.greedy()
}

// enoughFrom reports whether all members might fit if the candidates from index first on were stopped too.
func (s *search) enoughFrom(first int) bool {
	for c := first; c < len(s.chosen); c++ {
		s.chosen[c] = s.affordable(c)
	}
	enough := s.enough()
	clear(s.chosen[first:])
	return enough
}

// enough reports whether all members fit once the chosen candidates are stopped.
func (s *search) enough() bool {
	if s.segment > 0 {
		return s.inSegments() >= s.members
	}
	n := s.fitting
	for _, h := range s.crowded {
		if n >= s.members {
			break
		}
		if s.suffices(h, s.vacant(h)) {
			n++
		}
	}
	return n >= s.members
}

// inSegments counts the members that would fit, in whole segments.
func (s *search) inSegments() int {
	n := 0
	for leaf := range s.leaves() {
		fitting := 0
		for _, h := range leaf {
			fitting += btoi(s.suffices(h, s.vacant(h)))
		}
		n += fitting / s.segment * s.segment
	}
	return n
}

// leaves yields the hosts of each leaf.
func (s *search) leaves() iter.Seq[[]*host] {
	return func(yield func([]*host) bool) {
		for rest := s.hosts; len(rest) > 0; {
			n := 1
			for n < len(rest) && placement.SameLeaf(rest[n].node, rest[0].node) {
				n++
			}
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// vacant returns a host's free resources once the chosen candidates are stopped.
func (s *search) vacant(h *host) vacancy {
	v := vacancy{h.free, h.left}
	for _, occ := range h.on {
		if s.chosen[occ.candidate] {
			v = h.with(v, occ)
		}
	}
	return v
}

// affordable reports whether a candidate's budgets allow it to be stopped too.
func (s *search) affordable(c int) bool {
	return !slices.ContainsFunc(s.candidates[c].Draws, func(d Draw) bool { return d.From.GPUs-s.spent[d.From] < d.MinRemaining })
}

// choose adds a candidate to the victims or removes it, and updates the budgets.
func (s *search) choose(c int, chosen bool) {
	s.chosen[c] = chosen
	for _, d := range s.candidates[c].Draws {
		s.spent[d.From] += d.GPUs * float64(2*btoi(chosen)-1)
	}
}

// exact searches all sets of candidates. It returns nil unless it finds a set that is better than incumbent.
func (s *search) exact(incumbent *victimSet) *victimSet {
	best := incumbent
	var try func(i int, loss float64)
	try = func(i int, loss float64) {
		if best != nil && loss > best.loss {
			return
		}
		if s.enough() {
			v := &victimSet{loss: loss}
			for c, chosen := range s.chosen {
				if chosen {
					v.runs = append(v.runs, s.candidates[c])
				}
			}
			if v.better(best) {
				best = v
			}
			return
		}
		for c := i; c < len(s.candidates) && (best != nil || s.enoughFrom(c)); c++ {
			if !s.affordable(c) {
				continue
			}
			s.choose(c, true)
			try(c+1, loss+s.candidates[c].Loss)
			s.choose(c, false)
		}
	}
	try(0, 0)
	if best == incumbent {
		return nil
	}
	return best
}

// greedy takes the cheapest nodes one at a time. A victim chosen for one node costs nothing on the others. Finally it
// drops the unnecessary victims, the most expensive first.
func (s *search) greedy() *victimSet {
	for _, h := range s.hosts {
		h.price = s.priceOf(h)
	}
	for n := 0; n < s.members; {
		next := s.next()
		if next == nil {
			return nil
		}
		if s.take(next) {
			n += len(next)
		}
	}
	return s.dropUnneeded()
}

// take chooses victims for all of the hosts or for none, because a budget may not cover a whole segment. It reports
// whether it succeeded. The host on which it failed is not considered again.
func (s *search) take(hosts []*host) bool {
	var before []bool
	if len(hosts) > 1 {
		before = slices.Clone(s.chosen)
	}
	for i, h := range hosts {
		h.taken = true
		s.vacate(h)
		if before == nil || s.suffices(h, s.vacant(h)) {
			continue
		}
		for _, o := range hosts[:i] {
			o.taken = false
		}
		s.restore(before)
		return false
	}
	return true
}

// restore removes the victims that were chosen since before was copied.
func (s *search) restore(before []bool) {
	var removed []int
	for c, chosen := range s.chosen {
		if chosen && !before[c] {
			s.choose(c, false)
			removed = append(removed, c)
		}
	}
	for _, c := range removed {
		for _, h := range s.hostsOf[c] {
			h.price = s.priceOf(h)
		}
	}
}

// next returns the cheapest host or the hosts of the cheapest segment, or nil if there is none.
func (s *search) next() []*host {
	if s.segment == 0 {
		if best := s.cheapest(); best != nil {
			return []*host{best}
		}
		return nil
	}
	var best []*host
	least := math.Inf(1)
	for leaf := range s.leaves() {
		left := slices.DeleteFunc(slices.Clone(leaf), func(h *host) bool { return h.taken })
		if len(left) < s.segment {
			continue
		}
		slices.SortStableFunc(left, func(a, b *host) int { return cmp.Compare(a.price, b.price) })
		left = left[:s.segment]
		price := 0.0
		for _, h := range left {
			price += h.price
		}
		if price < least {
			best = left
			least = price
		}
	}
	return best
}

// cheapest returns the cheapest host that is not taken, or nil if there is none.
func (s *search) cheapest() *host {
	for {
		var best *host
		for _, h := range s.hosts {
			if !h.taken && !math.IsInf(h.price, 1) && (best == nil || h.price < best.price) {
				best = h
			}
			if best != nil && best.price == 0 {
				break
			}
		}
		if best == nil || s.priceOf(best) <= best.price {
			return best
		}
		best.price = s.priceOf(best) // The price was stale, because a budget has run out.
	}
}

// priceOf returns the additional loss needed to fit a member on a host, given the victims chosen so far.
func (s *search) priceOf(h *host) float64 {
	v := s.vacant(h)
	price := 0.0
	for _, occ := range h.on {
		if s.suffices(h, v) {
			return price
		}
		if !s.chosen[occ.candidate] && s.affordable(occ.candidate) {
			v = h.with(v, occ)
			price += s.candidates[occ.candidate].Loss
		}
	}
	if s.suffices(h, v) {
		return price
	}
	return math.Inf(1)
}

// vacate chooses the victims that priceOf counted for a host.
func (s *search) vacate(h *host) {
	v := s.vacant(h)
	for _, occ := range h.on {
		if s.suffices(h, v) {
			return
		}
		if s.chosen[occ.candidate] || !s.affordable(occ.candidate) {
			continue
		}
		v = h.with(v, occ)
		s.choose(occ.candidate, true)
		for _, other := range s.hostsOf[occ.candidate] {
			other.price = s.priceOf(other)
		}
	}
}

// dropUnneeded removes the victims that the members do not need, the most expensive first, and returns the rest.
func (s *search) dropUnneeded() *victimSet {
	fitting := s.fitting
	for _, h := range s.crowded {
		fitting += btoi(s.suffices(h, s.vacant(h)))
	}
	v := &victimSet{}
	for i := len(s.candidates) - 1; i >= 0; i-- {
		if s.chosen[i] {
			fitting = s.dropIfUnneeded(i, fitting)
		}
	}
	for i, c := range s.candidates {
		if s.chosen[i] {
			v.runs = append(v.runs, c)
			v.loss += c.Loss
		}
	}
	return v
}

// dropIfUnneeded removes victim i if all members still fit without it. fitting is the number of hosts that fit a
// member, and the result is the updated number.
func (s *search) dropIfUnneeded(i, fitting int) int {
	if s.segment > 0 {
		s.chosen[i] = false
		s.chosen[i] = !s.enough()
		return fitting
	}
	without := fitting
	for _, h := range s.hostsOf[i] {
		before := s.suffices(h, s.vacant(h))
		s.chosen[i] = false
		without -= btoi(before && !s.suffices(h, s.vacant(h)))
		s.chosen[i] = true
	}
	if without < s.members {
		return fitting
	}
	s.chosen[i] = false
	return without
}
