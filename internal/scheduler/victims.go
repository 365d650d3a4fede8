package scheduler

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// search looks for victims within one domain.
type search struct {
	e    *Engine
	want int // members
	k    int // GPUs of each
	// segment is how many members must have room in one leaf; 0 where that is not
	// asked for. The yards are in the order of their leaves then.
	segment int
	need    gang.Need
	// scarce: something else than GPUs may be short.
	scarce bool
	yards  []*yard
	// room counts the yards that have room for a member as they are, with nobody
	// to leave; crowded are the others.
	room    int
	crowded []*yard
	cands   []candidate
	// at lists, for each candidate, where its end frees something.
	at   [][]*yard
	gone []bool // of the candidates, those that are chosen
	// lent is how many GPUs more tenants can give back, as far as that was asked.
	lent map[*tenant]int

	// all, where and guests are what yards, at and on are parts of; byNode has the
	// yards by the index of their nodes, first to last, while they are found.
	all         []yard
	where       []*yard
	guests      []guest
	byNode      []*yard
	first, last int
}

// yard is a node with what is free on it, or would be.
type yard struct {
	node *cluster.Node
	free cluster.Mask
	left cluster.Room
	// on are the candidates that hold something here, cheapest first.
	on     []guest
	guests int // how many they will be, at most
	// price is the loss for which a member would have room here beside those that
	// are gone; infinite where it would not. taken is for one that will have it.
	price float64
	taken bool
}

// guest is what the end of a candidate frees on a node.
type guest struct {
	cand int
	gpus cluster.Mask
	need gang.Need
}

// vacancy is what a yard would have.
type vacancy struct {
	free cluster.Mask
	left cluster.Room
}

// with is a vacancy of a yard once a guest is gone.
func (y *yard) with(v vacancy, g guest) vacancy {
	v.free |= g.gpus
	if g.need != (gang.Need{}) {
		v.left = v.left.Plus(y.node.Cost(g.need))
	}
	return v
}

// suffices reports whether a vacancy of a yard has room for a member.
func (s *search) suffices(y *yard, v vacancy) bool {
	return v.free.Count() >= s.k && (!s.scarce || y.node.Holds(v.left, s.need))
}

// newSearch begins with the nodes that have room, and those where somebody may
// leave; what one candidate leaves comes in a row. Nodes that will be out of use
// before an end would not do. It ends the last search.
func (e *Engine) newSearch(z size, d *cluster.Domain, model string, from []leaving, end int64) *search {
	s := &e.hunt
	s.e, s.want, s.k, s.segment, s.need, s.scarce = e, z.members, z.perNode, z.segment, z.need, e.scarce(&z.request, model)
	free := e.eligible(d, z.request, model, cluster.Free)
	s.begin(len(free)+len(from), len(e.bays))
	for _, n := range free {
		if !e.bay(n).shuts(end) {
			s.yardOf(n)
		}
	}
	for _, l := range from {
		s.yardOf(l.seat.node).guests++
	}
	s.invite(from)
	s.line()
	if s.segment > 0 {
		slices.SortStableFunc(s.yards, func(a, b *yard) int { return cmp.Compare(e.leaf(a.node).First(), e.leaf(b.node).First()) })
	}
	return s
}

// begin drops what was found, and makes room for so many yards on so many nodes.
func (s *search) begin(yards, nodes int) {
	s.all = slices.Grow(s.all[:0], yards)
	s.byNode = slices.Grow(s.byNode[:0], nodes)[:nodes] // nil, each of them
	s.yards, s.crowded, s.room = s.yards[:0], s.crowded[:0], 0
	s.cands, s.at, s.where, s.gone = s.cands[:0], s.at[:0], s.where[:0], s.gone[:0]
	s.first, s.last = nodes, -1
	clear(s.lent)
}

// yardOf finds or makes the yard of a node.
func (s *search) yardOf(n *cluster.Node) *yard {
	i := n.Index()
	if s.byNode[i] == nil {
		s.all = append(s.all, yard{node: n, free: n.Free() &^ s.e.bay(n).claimed, left: n.Left(cluster.Free)})
		s.byNode[i] = &s.all[len(s.all)-1]
		s.first, s.last = min(s.first, i), max(s.last, i)
	}
	return s.byNode[i]
}

// invite notes the candidates, and what each has on which yard.
func (s *search) invite(from []leaving) {
	s.where, s.guests = slices.Grow(s.where, len(from)), slices.Grow(s.guests[:0], len(from))
	for _, l := range from {
		y := s.yardOf(l.seat.node)
		c := len(s.cands) - 1
		if c < 0 || s.cands[c].run != l.run {
			c++
			s.cands, s.at, s.gone = append(s.cands, *l.candidate), append(s.at, nil), append(s.gone, false)
		}
		if y.on == nil {
			at := len(s.guests)
			s.guests = s.guests[:at+y.guests]
			y.on = s.guests[at:at]
		}
		if last := len(y.on) - 1; last >= 0 && y.on[last].cand == c { // two members of it are here
			y.on[last].gpus |= l.gpus
			y.on[last].need = y.on[last].need.Plus(l.seat.need)
			continue
		}
		y.on = append(y.on, guest{c, l.gpus, l.seat.need})
		s.where = append(s.where, y)
		s.at[c] = s.where[len(s.where)-len(s.at[c])-1:]
	}
}

// line puts the yards in the order of their nodes, and parts those that have room.
func (s *search) line() {
	for i := s.first; i <= s.last; i++ {
		y := s.byNode[i]
		if y == nil {
			continue
		}
		s.byNode[i] = nil
		s.yards = append(s.yards, y)
		if s.suffices(y, vacancy{y.free, y.left}) {
			s.room++
		} else {
			s.crowded = append(s.crowded, y)
		}
	}
}

// victims is the cheapest set that frees enough, if it is better than another.
func (s *search) victims(than *victims) *victims {
	if !s.enoughOfAll() {
		return nil
	}
	if len(s.cands) <= maxExact {
		return s.exact(than)
	}
	s.e.Counts.CutSearches++
	return s.oneByOne()
}

// enoughOfAll reports whether the end of all candidates frees room for all
// members.
func (s *search) enoughOfAll() bool {
	for i := range s.gone {
		s.gone[i] = true
	}
	enough := s.enough()
	clear(s.gone)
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

// leaves parts the yards by their leaves.
func (s *search) leaves() iter.Seq[[]*yard] {
	return func(yield func([]*yard) bool) {
		for rest := s.yards; len(rest) > 0; {
			n := 1
			for n < len(rest) && sameLeaf(rest[n].node, rest[0].node) {
				n++
			}
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// vacant is what a yard has once those are gone who are chosen.
func (s *search) vacant(y *yard) vacancy {
	v := vacancy{y.free, y.left}
	for _, g := range y.on {
		if s.gone[g.cand] {
			v = y.with(v, g)
		}
	}
	return v
}

// may reports whether the tenant of a candidate keeps what is guaranteed to it
// when that one is gone too.
func (s *search) may(c int) bool {
	gives, t := s.cands[c].gives, s.cands[c].run.tenant
	if gives == 0 || t.Guaranteed == 0 {
		return true
	}
	if _, known := s.lent[t]; !known {
		if s.lent == nil {
			s.lent = make(map[*tenant]int)
		}
		s.lent[t] = s.e.lentTo(t)
	}
	return gives <= s.lent[t]
}

// choose has a candidate go, or stay after all.
func (s *search) choose(c int, gone bool) {
	s.gone[c] = gone
	if gives, t := s.cands[c].gives, s.cands[c].run.tenant; gives > 0 && t.Guaranteed > 0 {
		s.lent[t] -= gives * (2*btoi(gone) - 1)
	}
}

// exact weighs every set of candidates.
func (s *search) exact(than *victims) *victims {
	best := than
	var try func(i int, loss float64)
	try = func(i int, loss float64) {
		if best != nil && loss > best.loss {
			return
		}
		if s.enough() {
			v := &victims{loss: loss}
			for c, gone := range s.gone {
				if gone {
					v.runs = append(v.runs, s.cands[c].run)
				}
			}
			if v.better(best) {
				best = v
			}
			return
		}
		for c := i; c < len(s.cands); c++ {
			if !s.may(c) {
				continue
			}
			s.choose(c, true)
			try(c+1, loss+s.cands[c].loss)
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
func (s *search) oneByOne() *victims {
	for _, y := range s.yards {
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

// take clears yards, all of them or none: a tenant may have too little to give back for
// a whole segment. The yard that this shows at is not looked at again.
func (s *search) take(yards []*yard) bool {
	var before []bool
	if len(yards) > 1 {
		before = slices.Clone(s.gone)
	}
	for i, y := range yards {
		y.taken = true
		s.clear(y)
		if before == nil || s.suffices(y, s.vacant(y)) {
			continue
		}
		for _, o := range yards[:i] {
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

// next is the cheapest yard, or those of the cheapest segment; nil where there is
// none.
func (s *search) next() []*yard {
	if s.segment == 0 {
		if best := s.cheapest(); best != nil {
			return []*yard{best}
		}
		return nil
	}
	var best []*yard
	least := math.Inf(1)
	for leaf := range s.leaves() {
		left := slices.DeleteFunc(slices.Clone(leaf), func(y *yard) bool { return y.taken })
		if len(left) < s.segment {
			continue
		}
		slices.SortStableFunc(left, func(a, b *yard) int { return cmp.Compare(a.price, b.price) })
		left = left[:s.segment]
		price := 0.0
		for _, y := range left {
			price += y.price
		}
		if price < least {
			best, least = left, price
		}
	}
	return best
}

// cheapest is the yard with the least price of those that are not taken; nil
// where there is none.
func (s *search) cheapest() *yard {
	for {
		var best *yard
		for _, y := range s.yards {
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

// priceOf is the least loss for which a yard has room, beside those that are gone
// already.
func (s *search) priceOf(y *yard) float64 {
	v := s.vacant(y)
	price := 0.0
	for _, g := range y.on {
		if s.suffices(y, v) {
			return price
		}
		if !s.gone[g.cand] && s.may(g.cand) {
			v = y.with(v, g)
			price += s.cands[g.cand].loss
		}
	}
	if s.suffices(y, v) {
		return price
	}
	return math.Inf(1)
}

// clear has those of a yard go for whom that price is paid.
func (s *search) clear(y *yard) {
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

func (s *search) spare() *victims {
	room := s.room
	for _, y := range s.crowded {
		room += btoi(s.suffices(y, s.vacant(y)))
	}
	v := &victims{}
	for i := len(s.cands) - 1; i >= 0; i-- {
		if s.gone[i] {
			room = s.spareOne(i, room)
		}
	}
	for i, c := range s.cands {
		if s.gone[i] {
			v.runs = append(v.runs, c.run)
			v.loss += c.loss
		}
	}
	return v
}

// spareOne has a candidate stay if there is still room for all members then. So
// many yards have room; it returns how many do after it.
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
