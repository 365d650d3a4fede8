package check

import "slices"

// minProvenPartners is how many proven partners a node must fail with before it is blamed, so that one bad link is
// not mistaken for a bad node.
const minProvenPartners = 2

// groups returns the nodes that passed their own tests, grouped by fabric and GPU model. A gang can span only the
// nodes of one group.
func (p *Plan) groups() [][]*Node {
	fit := slices.DeleteFunc(slices.Clone(p.nodes), func(n *Node) bool { return !n.correct() })
	return groupBy(fit, func(n *Node) [2]string { return [2]string{n.Fabric, n.Model} })
}

// wantedPairs returns the pairs that a group still needs. First, a ring gives each node two partners. Nodes without a
// good pair are then tested with proven nodes, which distinguishes a bad node from its neighbors.
func (p *Plan) wantedPairs(group []*Node) (wanted [][2]*Node) {
	wanted = p.untriedAt(group, 1)
	if len(wanted) > 0 {
		return wanted
	}
	if !slices.ContainsFunc(group, p.proven) {
		return p.untriedAt(group, 2) // every second node may be bad
	}
	for i, n := range group {
		tried := 0
		for _, pair := range p.pairsOf[n] {
			if p.proven(pair.partner(n)) {
				tried++
			}
			if pair.ends[0] == n && p.worthRepeating(pair) {
				wanted = append(wanted, pair.ends)
			}
		}
		if !p.proven(n) && tried < minProvenPartners {
			if partner := p.nearestProven(group, i); partner != nil {
				wanted = append(wanted, [2]*Node{n, partner})
			}
		}
	}
	return wanted
}

// untriedAt returns the untried pairs of nodes that are a distance apart in the ring.
func (p *Plan) untriedAt(group []*Node, distance int) (pairs [][2]*Node) {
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
			if n := group[j%len(group)]; p.proven(n) && p.pair(group[i], n) == nil {
				return n
			}
		}
	}
	return nil
}

// proven reports whether a node has been in a good pair.
func (p *Plan) proven(n *Node) bool {
	return slices.ContainsFunc(p.pairsOf[n], func(pair *Pair) bool { return pair.Status == OK })
}

// worthRepeating reports whether a bad pair should be tested again. Other traffic can slow a test, and another
// process can take its port.
func (p *Plan) worthRepeating(pair *Pair) bool {
	unconnected := pair.Status == Failed && pair.Failure.Test == testConnect && p.proven(pair.ends[0]) && p.proven(pair.ends[1])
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

func (pair *Pair) bad() bool { return pair.Status == Failed || pair.Status == Slow }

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
	pair.AllReduce = *better(old, r.AllReduce)
}

// blame returns the bad pairs that show a node to be at fault: the node has no good pair, while its partners in these pairs do.
func (p *Plan) blame(n *Node) []*Pair {
	if p.proven(n) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.pairsOf[n]), func(pair *Pair) bool { return !pair.bad() || !p.proven(pair.partner(n)) })
}
