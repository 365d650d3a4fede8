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

// search looks for victims within one domain.
type search struct {
	sel  *Selector
	want int // members
	k    int // GPUs of each
	// segment is how many members must have room in one leaf; 0 where that is not
	// asked for. The hosts are in the order of their leaves then.
	segment int
	need    gang.Need
	// scarce: something else than GPUs may be short.
	scarce bool
	hosts  []*host
	// room counts the hosts that have room for a member as they are, with nobody
	// to leave; crowded are the others.
	room    int
	crowded []*host
	cands   []Candidate
	// at lists, for each candidate, where its end frees something.
	at   [][]*host
	gone []bool // of the candidates, those that are chosen
	// spent is what the chosen candidates have drawn.
	spent map[*Budget]float64
	// binding is the time before which reserved GPUs are of no use.
	binding int64
	// all, where and occupants are what hosts, at and on are parts of; byNode has the
	// hosts by the index of their nodes, first to last, while they are found.
	all         []host
	where       []*host
	occupants   []occupant
	byNode      []*host
	first, last int
}

// host is a node with what is free on it, or would be.
type host struct {
	node *cluster.Node
	free cluster.Mask
	left cluster.Room
	// on are the candidates that hold something here, cheapest first.
	on        []occupant
	occupants int // how many they will be, at most
	// price is the loss for which a member would have room here beside those that
	// are gone; infinite where it would not. taken is for one that will have it.
	price float64
	taken bool
}

// occupant is what the end of a candidate frees on a node.
type occupant struct {
	cand int
	gpus cluster.Mask
	need gang.Need
}

// vacancy is what a host would have.
type vacancy struct {
	free cluster.Mask
	left cluster.Room
}

// with is a vacancy of a host once an occupant is gone.
func (y *host) with(v vacancy, g occupant) vacancy {
	v.free |= g.gpus
	if g.need != (gang.Need{}) {
		v.left = v.left.Plus(y.node.Cost(g.need))
	}
	return v
}

// suffices reports whether a vacancy of a host has room for a member.
func (s *search) suffices(y *host, v vacancy) bool {
	return v.free.Count() >= s.k && (!s.scarce || y.node.Holds(v.left, s.need))
}

// newSearch begins with the nodes that have room, and those where somebody may
// leave; what one candidate leaves comes in a row. Nodes that will be out of use
// before an end would not do. It ends the last search.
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

// begin drops what was found, and makes room for so many hosts on so many nodes.
func (s *search) begin(hosts, nodes int) {
	s.all = slices.Grow(s.all[:0], hosts)
	s.byNode = slices.Grow(s.byNode[:0], nodes)[:nodes] // nil, each of them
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

// hostOf finds or makes the host of a node.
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

// addCandidates notes the candidates, and what each has on which host.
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
		if last := len(y.on) - 1; last >= 0 && y.on[last].cand == c { // two members of it are here
			y.on[last].gpus |= l.gpus
			y.on[last].need = y.on[last].need.Plus(l.seat.Need)
			continue
		}
		y.on = append(y.on, occupant{c, l.gpus, l.seat.Need})
		s.where = append(s.where, y)
		s.at[c] = s.where[len(s.where)-len(s.at[c])-1:]
	}
}

// line puts the hosts in the order of their nodes, and parts those that have room.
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

// victims is the cheapest set that frees enough, if it is better than another.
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

// enoughFrom reports whether there might be room for all members if the candidates from an index on went too.
func (s *search) enoughFrom(first int) bool {
	for c := first; c < len(s.gone); c++ {
		s.gone[c] = s.may(c)
	}
	enough := s.enough()
	clear(s.gone[first:])
	return enough
}

// enough reports whether there is room for all members once those are gone who
// are chosen.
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

// inSegments counts the members that would have room, in whole segments.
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

// leaves parts the hosts by their leaves.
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

// vacant is what a host has once those are gone who are chosen.
func (s *search) vacant(y *host) vacancy {
	v := vacancy{y.free, y.left}
	for _, g := range y.on {
		if s.gone[g.cand] {
			v = y.with(v, g)
		}
	}
	return v
}

// may reports whether a candidate's budgets allow it to be stopped too.
func (s *search) may(c int) bool {
	return !slices.ContainsFunc(s.cands[c].Draws, func(d Draw) bool { return d.From.GPUs-s.spent[d.From] < d.Needs })
}

// choose has a candidate go, or stay after all.
func (s *search) choose(c int, gone bool) {
	s.gone[c] = gone
	for _, d := range s.cands[c].Draws {
		s.spent[d.From] += d.GPUs * float64(2*btoi(gone)-1)
	}
}

// exact weighs every set of candidates.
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

// oneByOne takes the cheapest nodes one after another; a gang that is stopped for
// one is free of charge on the others. Who is not needed is spared in the end,
// the dearest first.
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

// take clears hosts, all of them or none: a tenant may have too little to give back for
// a whole segment. The host that this shows at is not looked at again.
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

// restore has those stay after all who were not chosen before.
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

// next is the cheapest host, or those of the cheapest segment; nil where there is
// none.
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

// cheapest is the host with the least price of those that are not taken; nil
// where there is none.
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
		best.price = s.priceOf(best) // a tenant has nothing more to give back
	}
}

// priceOf is the least loss for which a host has room, beside those that are gone
// already.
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

// clear has those of a host go for whom that price is paid.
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

// spareOne has a candidate stay if there is still room for all members then. So
// many hosts have room; it returns how many do after it.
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
