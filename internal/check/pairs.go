package check

import "slices"

// minProvenPartners is the number of proven nodes (see isProven) with which a suspect node is paired. With only one,
// a bad network path would be mistaken for a bad node.
const minProvenPartners = 2

// groups returns the nodes that passed their own tests, grouped by fabric and GPU model. A gang can span only the
// nodes of one group.
func (p *Plan) groups() [][]*Node {
	passed := slices.DeleteFunc(slices.Clone(p.nodes), func(n *Node) bool { return !n.passedOwnTests() })
	return groupBy(passed, func(n *Node) [2]string { return [2]string{n.Fabric, n.Model} })
}

// wantedPairs returns the pairs that a group still needs to test. The first pairs form a ring, which gives each node
// two partners. Each node without a good pair is then tested with proven nodes, to distinguish a bad node from its
// neighbors.
func (p *Plan) wantedPairs(group []*Node) (wanted [][2]*Node) {
	wanted = p.untriedAtDistance(group, 1)
	if len(wanted) > 0 {
		return wanted
	}
	if !slices.ContainsFunc(group, p.isProven) {
		return p.untriedAtDistance(group, 2) // every second node may be bad, so skip the neighbors
	}
	for i, n := range group {
		tried := 0
		for _, pair := range p.pairsOf[n] {
			if p.isProven(pair.partner(n)) {
				tried++
			}
			if pair.ends[0] == n && p.worthRepeating(pair) {
				wanted = append(wanted, pair.ends)
			}
		}
		if !p.isProven(n) && tried < minProvenPartners {
			if partner := p.nearestProven(group, i); partner != nil {
				wanted = append(wanted, [2]*Node{n, partner})
			}
		}
	}
	return wanted
}

// untriedAtDistance returns the untried pairs of nodes that are the given distance apart in the ring.
func (p *Plan) untriedAtDistance(group []*Node, distance int) (pairs [][2]*Node) {
	for i, a := range group {
		if b := group[(i+distance)%len(group)]; a != b && p.pair(a, b) == nil {
			pairs = append(pairs, [2]*Node{a, b})
		}
	}
	return pairs
}

func (p *Plan) nearestProven(group []*Node, i int) *Node {
	for distance := 1; distance <= len(group)/2; distance++ {
		for _, j := range []int{i + distance, i - distance + len(group)} {
			if n := group[j%len(group)]; p.isProven(n) && p.pair(group[i], n) == nil {
				return n
			}
		}
	}
	return nil
}

// isProven reports whether a node has been in a pair that passed, which proves that its network works.
func (p *Plan) isProven(n *Node) bool {
	return slices.ContainsFunc(p.pairsOf[n], func(pair *Pair) bool { return pair.Status == OK })
}

// worthRepeating reports whether a bad pair should be tested again, because the cause may be transient. Other traffic
// can slow a test, and another process can take its port.
func (p *Plan) worthRepeating(pair *Pair) bool {
	unconnected := pair.Status == Failed && pair.Failure.Test == testConnect && p.isProven(pair.ends[0]) && p.isProven(pair.ends[1])
	return pair.runs < maxRuns && (pair.Status == Slow || unconnected)
}

func (p *Plan) pair(a, b *Node) *Pair {
	for _, pair := range p.pairsOf[a] {
		if pair.partner(a) == b {
			return pair
		}
	}
	return nil
}

func (p *Plan) ensurePair(a, b *Node) *Pair {
	pair := p.pair(a, b)
	if pair == nil {
		pair = &Pair{Nodes: [2]string{a.Name, b.Name}, ends: [2]*Node{a, b}}
		p.pairs = append(p.pairs, pair)
		p.pairsOf[a] = append(p.pairsOf[a], pair)
		p.pairsOf[b] = append(p.pairsOf[b], pair)
	}
	return pair
}

func (pair *Pair) partner(n *Node) *Node {
	if pair.ends[0] == n {
		return pair.ends[1]
	}
	return pair.ends[0]
}

func (pair *Pair) isBad() bool { return pair.Status == Failed || pair.Status == Slow }

func (pair *Pair) record(o Outcome) {
	r, failure := o.decode(func(r result) bool { return r.AllReduce != nil && r.AllReduce.GBPerSecond > 0 })
	if failure != nil {
		r.AllReduce = &AllReduce{Failure: failure}
	}
	var old *AllReduce
	pair.runs++
	if pair.runs > 1 {
		old = &pair.AllReduce
	}
	pair.AllReduce = *betterAllReduce(old, r.AllReduce)
}

// incriminatingPairs returns the bad pairs that show a node to be at fault: the node has no good pair, while its
// partners in these pairs do.
func (p *Plan) incriminatingPairs(n *Node) []*Pair {
	if p.isProven(n) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.pairsOf[n]), func(pair *Pair) bool { return !pair.isBad() || !p.isProven(pair.partner(n)) })
}
