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
	sel  *Selector
	want int // the number of members
	k    int // GPUs per member
	// segment is the number of members that must share a leaf, or 0. If it is set, hosts is sorted by leaf.
	segment int
	need    gang.Need
	// resourceLimited is set if CPU or memory may run out before GPUs.
	scarce bool
	hosts  []*host
	// fitting counts the hosts that fit a member without any preemption. crowded lists the others.
	room    int
	crowded []*host
	cands   []Candidate
	// hostsOf lists, for each candidate, the hosts on which it holds resources.
	at   [][]*host
	gone []bool // by candidate: whether it is a victim
	// spent is the amount that the chosen candidates have drawn from each budget.
	spent map[*Budget]float64
	// binding is the cutoff for reservations: GPUs that are reserved before it cannot be used.
	binding int64
	// hostBuf, hostsOfBuf and occupants are the backing arrays of hosts, hostsOf and host.on. While the hosts are
	// being collected, byNode holds them by node index, in the range from first to last.
	all         []host
	where       []*host
	occupants   []occupant
	byNode      []*host
	first, last int
}

// host is a node with its free resources.
type host struct {
	node *cluster.Node
	free cluster.Mask
	left cluster.Room
	// on lists the candidates that hold resources on the node, cheapest first.
	on        []occupant
	occupants int // an upper bound on the length of on
	// price is the additional loss needed to fit a member here, given the victims chosen so far. It is infinite if no
	// member can fit. taken is set once the host is assigned a member.
	price float64
	taken bool
}

// occupant is the resources that a candidate holds on one node.
type occupant struct {
	cand int
	gpus cluster.Mask
	need gang.Need
}

// vacancy is the resources that would be free on a host.
type vacancy struct {
	free cluster.Mask
	left cluster.Room
}

// with returns v plus the resources of an occupant.
func (y *host) with(v vacancy, g occupant) vacancy {
	v.free |= g.gpus
	if g.need != (gang.Need{}) {
		v.left = v.left.Plus(y.node.Cost(g.need))
	}
	return v
}

// suffices reports whether a vacancy on a host fits a member.
func (s *search) suffices(y *host, v vacancy) bool {
	return v.free.Count() >= s.k && (!s.scarce || y.node.Holds(v.left, s.need))
}

// newSearch starts a search over the nodes that fit a member already and the nodes that have candidates. The entries
// of each candidate in from must be adjacent. Nodes with a maintenance window before the preemptor's end are skipped.
// newSearch invalidates the previous search.
func (sel *Selector) newSearch(q *Query, d *cluster.Domain, model string, from []leaving) *search {
	s := &sel.search
	z := q.Size
	end := q.End
	s.binding = sel.calendar.Binding(q.Yields)
	s.sel = sel
	s.want = z.Members
	s.k = z.PerNode
	s.segment = z.Segment
	s.need = z.Need
	s.scarce = sel.placer.Scarce(&z.Request, model)
	free := sel.placer.Eligible(d, z.Request, model, cluster.Free)
	nodes, _ := sel.calendar.Extent()
	s.begin(len(free)+len(from), nodes)
	for _, n := range free {
		if !sel.calendar.Timeline(n).HitsWindow(end) {
			s.hostOf(n)
		}
	}
	for _, l := range from {
		s.hostOf(l.seat.Node).occupants++
	}
	for i := range s.all {
		if h := &s.all[i]; z.Warm != "" && !h.node.HasFreeLane(z.Lanes()) {
			h.free = 0 // cold GPUs are of no use
		}
	}
	s.addCandidates(from)
	s.line()
	if s.segment > 0 {
		slices.SortStableFunc(s.hosts, func(a, b *host) int {
			return cmp.Compare(sel.placer.Leaf(a.node).First(), sel.placer.Leaf(b.node).First())
		})
	}
	return s
}

// reset clears the search, and sizes its buffers for the given numbers of hosts and nodes.
func (s *search) begin(hosts, nodes int) {
	s.all = slices.Grow(s.all[:0], hosts)
	s.byNode = slices.Grow(s.byNode[:0], nodes)[:nodes] // all entries are nil
	s.hosts = s.hosts[:0]
	s.crowded = s.crowded[:0]
	s.room = 0
	s.cands = s.cands[:0]
	s.at = s.at[:0]
	s.where = s.where[:0]
	s.gone = s.gone[:0]
	s.first = nodes
	s.last = -1
	clear(s.spent)
}

// hostOf returns the host of a node, and creates it if necessary.
func (s *search) hostOf(n *cluster.Node) *host {
	i := n.Index()
	if s.byNode[i] == nil {
		s.all = append(s.all, host{node: n, free: n.Free() &^ s.sel.calendar.Timeline(n).ReservedBefore(s.binding), left: n.Left(cluster.Free)})
		s.byNode[i] = &s.all[len(s.all)-1]
		s.first = min(s.first, i)
		s.last = max(s.last, i)
	}
	return s.byNode[i]
}

// addCandidates records the candidates and their resources on each host.
func (s *search) addCandidates(from []leaving) {
	s.where = slices.Grow(s.where, len(from))
	s.occupants = slices.Grow(s.occupants[:0], len(from))
	for _, l := range from {
		y := s.hostOf(l.seat.Node)
		c := len(s.cands) - 1
		if c < 0 || s.cands[c].Run != l.Run {
			c++
			s.cands = append(s.cands, *l.Candidate)
			s.at = append(s.at, nil)
			s.gone = append(s.gone, false)
		}
		if y.on == nil {
			at := len(s.occupants)
			s.occupants = s.occupants[:at+y.occupants]
			y.on = s.occupants[at:at]
		}
		if last := len(y.on) - 1; last >= 0 && y.on[last].cand == c { // the candidate has two members on this node
			y.on[last].gpus |= l.gpus
			y.on[last].need = y.on[last].need.Plus(l.seat.Need)
			continue
		}
		y.on = append(y.on, occupant{c, l.gpus, l.seat.Need})
		s.where = append(s.where, y)
		s.at[c] = s.where[len(s.where)-len(s.at[c])-1:]
	}
}

// collectHosts lists the hosts in node order, and separates the crowded hosts from those that already fit a member.
func (s *search) line() {
	for i := s.first; i <= s.last; i++ {
		y := s.byNode[i]
		if y == nil {
			continue
		}
		s.byNode[i] = nil
		s.hosts = append(s.hosts, y)
		if s.suffices(y, vacancy{y.free, y.left}) {
			s.room++
		} else {
			s.crowded = append(s.crowded, y)
		}
	}
}

// victims returns the cheapest set of candidates that frees enough resources, or nil. It may skip sets that are no
// better than incumbent.
func (s *search) victims(than *victimSet) *victimSet {
	if !s.enoughFrom(0) {
		return nil
	}
	if len(s.cands) <= maxExact {
		return s.exact(than)
	}
	s.sel.truncated++
	return s.oneByOne()
}

// enoughFrom reports whether all members might fit if the candidates from index first on were stopped too.
func (s *search) enoughFrom(first int) bool {
	for c := first; c < len(s.gone); c++ {
		s.gone[c] = s.may(c)
	}
	enough := s.enough()
	clear(s.gone[first:])
	return enough
}

// enough reports whether all members fit once the chosen candidates are stopped.
func (s *search) enough() bool {
	if s.segment > 0 {
		return s.inSegments() >= s.want
	}
	n := s.room
	for _, y := range s.crowded {
		if n >= s.want {
			break
		}
		if s.suffices(y, s.vacant(y)) {
			n++
		}
	}
	return n >= s.want
}

// inSegments counts the members that would fit, in whole segments.
func (s *search) inSegments() int {
	n := 0
	for leaf := range s.leaves() {
		room := 0
		for _, y := range leaf {
			room += btoi(s.suffices(y, s.vacant(y)))
		}
		n += room / s.segment * s.segment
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
func (s *search) vacant(y *host) vacancy {
	v := vacancy{y.free, y.left}
	for _, g := range y.on {
		if s.gone[g.cand] {
			v = y.with(v, g)
		}
	}
	return v
}

// affordable reports whether a candidate's budgets allow it to be stopped too.
func (s *search) may(c int) bool {
	return !slices.ContainsFunc(s.cands[c].Draws, func(d Draw) bool { return d.From.GPUs-s.spent[d.From] < d.Needs })
}

// choose adds a candidate to the victims or removes it, and updates the budgets.
func (s *search) choose(c int, gone bool) {
	s.gone[c] = gone
	for _, d := range s.cands[c].Draws {
		s.spent[d.From] += d.GPUs * float64(2*btoi(gone)-1)
	}
}

// exact searches all sets of candidates. It returns nil unless it finds a set that is better than incumbent.
func (s *search) exact(than *victimSet) *victimSet {
	best := than
	var try func(i int, loss float64)
	try = func(i int, loss float64) {
		if best != nil && loss > best.loss {
			return
		}
		if s.enough() {
			v := &victimSet{loss: loss}
			for c, gone := range s.gone {
				if gone {
					v.runs = append(v.runs, s.cands[c])
				}
			}
			if v.better(best) {
				best = v
			}
			return
		}
		for c := i; c < len(s.cands) && (best != nil || s.enoughFrom(c)); c++ {
			if !s.may(c) {
				continue
			}
			s.choose(c, true)
			try(c+1, loss+s.cands[c].Loss)
			s.choose(c, false)
		}
	}
	try(0, 0)
	if best == than {
		return nil
	}
	return best
}

// greedy takes the cheapest nodes one at a time. A victim chosen for one node costs nothing on the others. Finally it
// drops the unnecessary victims, the most expensive first.
func (s *search) oneByOne() *victimSet {
	for _, y := range s.hosts {
		y.price = s.priceOf(y)
	}
	for n := 0; n < s.want; {
		next := s.next()
		if next == nil {
			return nil
		}
		if s.take(next) {
			n += len(next)
		}
	}
	return s.spare()
}

// take chooses victims for all of the hosts or for none, because a budget may not cover a whole segment. It reports
// whether it succeeded. The host on which it failed is not considered again.
func (s *search) take(hosts []*host) bool {
	var before []bool
	if len(hosts) > 1 {
		before = slices.Clone(s.gone)
	}
	for i, y := range hosts {
		y.taken = true
		s.clear(y)
		if before == nil || s.suffices(y, s.vacant(y)) {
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
	var stay []int
	for c, gone := range s.gone {
		if gone && !before[c] {
			s.choose(c, false)
			stay = append(stay, c)
		}
	}
	for _, c := range stay {
		for _, y := range s.at[c] {
			y.price = s.priceOf(y)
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
		left := slices.DeleteFunc(slices.Clone(leaf), func(y *host) bool { return y.taken })
		if len(left) < s.segment {
			continue
		}
		slices.SortStableFunc(left, func(a, b *host) int { return cmp.Compare(a.price, b.price) })
		left = left[:s.segment]
		price := 0.0
		for _, y := range left {
			price += y.price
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
		for _, y := range s.hosts {
			if !y.taken && !math.IsInf(y.price, 1) && (best == nil || y.price < best.price) {
				best = y
			}
			if best != nil && best.price == 0 {
				break
			}
		}
		if best == nil || s.priceOf(best) <= best.price {
			return best
		}
		best.price = s.priceOf(best) // the price was stale, because a budget has run out
	}
}

// priceOf returns the additional loss needed to fit a member on a host, given the victims chosen so far.
func (s *search) priceOf(y *host) float64 {
	v := s.vacant(y)
	price := 0.0
	for _, g := range y.on {
		if s.suffices(y, v) {
			return price
		}
		if !s.gone[g.cand] && s.may(g.cand) {
			v = y.with(v, g)
			price += s.cands[g.cand].Loss
		}
	}
	if s.suffices(y, v) {
		return price
	}
	return math.Inf(1)
}

// clear chooses the victims that priceOf counted for a host.
func (s *search) clear(y *host) {
	v := s.vacant(y)
	for _, g := range y.on {
		if s.suffices(y, v) {
			return
		}
		if s.gone[g.cand] || !s.may(g.cand) {
			continue
		}
		v = y.with(v, g)
		s.choose(g.cand, true)
		for _, other := range s.at[g.cand] {
			other.price = s.priceOf(other)
		}
	}
}

// dropUnneeded removes the victims that the members do not need, the most expensive first, and returns the rest.
func (s *search) spare() *victimSet {
	room := s.room
	for _, y := range s.crowded {
		room += btoi(s.suffices(y, s.vacant(y)))
	}
	v := &victimSet{}
	for i := len(s.cands) - 1; i >= 0; i-- {
		if s.gone[i] {
			room = s.spareOne(i, room)
		}
	}
	for i, c := range s.cands {
		if s.gone[i] {
			v.runs = append(v.runs, c)
			v.loss += c.Loss
		}
	}
	return v
}

// dropIfUnneeded removes victim i if all members still fit without it. fitting is the number of hosts that fit a
// member, and the result is the updated number.
func (s *search) spareOne(i, room int) int {
	if s.segment > 0 {
		s.gone[i] = false
		s.gone[i] = !s.enough()
		return room
	}
	without := room
	for _, y := range s.at[i] {
		before := s.suffices(y, s.vacant(y))
		s.gone[i] = false
		without -= btoi(before && !s.suffices(y, s.vacant(y)))
		s.gone[i] = true
	}
	if without < s.want {
		return room
	}
	s.gone[i] = false
	return without
}
