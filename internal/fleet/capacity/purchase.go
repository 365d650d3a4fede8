package capacity

import "fmt"

// epsilon absorbs rounding in sums of prices and GPUs.
const epsilon = 1e-6

// purchase is a tentative addition of machines. Every order goes through a purchase, which enforces the pools'
// maximums and the cost limit.
type purchase struct {
	round *round
	items map[*source]*item
	cost  float64
	count int
}

// item is the part of a purchase that one pool supplies.
type item struct {
	machines []*machine
	layout   layout
	// revived counts the draining machines that return to service. They come first in machines.
	revived int
	// reusableOrders counts the abandoned orders that can still be reused. newOrders counts the orders that add to
	// the pool's committed size.
	reusableOrders, newOrders int
}

func (r *round) newPurchase() *purchase { return &purchase{round: r, items: make(map[*source]*item)} }

func (p *purchase) item(s *source) *item {
	if p.items[s] == nil {
		p.items[s] = &item{layout: s.layout.clone(), reusableOrders: s.pool.countOrders(abandoned)}
	}
	return p.items[s]
}

// add takes one more machine from a pool. If there is none, it returns nil and sets the source's limit.
func (p *purchase) add(s *source) (m *machine) {
	switch it := p.item(s); {
	case it.revived < len(s.draining):
		if !p.withinLimits(s, 0) {
			return nil
		}
		m = s.draining[it.revived]
		it.revived++
	case s.pool.failing():
		s.limit = "it is not delivering nodes"
		return nil
	case p.reserve(s):
		m = s.expectedMachine(&it.layout, s.boot)
	default:
		return nil
	}
	p.items[s].machines = append(p.items[s].machines, m)
	p.count++
	return m
}

// reserve counts one order against the limits.
func (p *purchase) reserve(s *source) bool {
	it := p.item(s)
	if it.reusableOrders > 0 {
		it.reusableOrders--
		return p.withinLimits(s, 0)
	}
	if !p.withinLimits(s, 1) {
		return false
	}
	it.newOrders++
	p.cost += s.pool.Price
	return true
}

func (p *purchase) withinLimits(s *source, addedNodes int) bool {
	cost := p.cost + float64(addedNodes)*s.pool.Price
	for _, other := range p.round.pools {
		cost += float64(other.pool.committed()) * other.pool.Price
	}
	switch limit := p.round.cfg.MaxHourlyCost; {
	case s.pool.committed()+p.item(s).newOrders+addedNodes > s.pool.Max:
		s.limit = fmt.Sprintf("demand exceeds max = %d", s.pool.Max)
	case limit > 0 && cost > limit+epsilon:
		s.limit = fmt.Sprintf("demand exceeds max_hourly_cost = %g", limit)
	default:
		return true
	}
	return false
}

// withinSpotShare reports whether a gang may get one more spot machine. In a mixed
// purchase, on-demand machines will make up the rest of its members.
func (p *purchase) withinSpotShare(next *source, mixed bool, members int) bool {
	spot, total := next.shape.GPUs, next.shape.GPUs
	if mixed {
		total *= max(1, members-p.count)
	}
	for _, s := range p.round.sources {
		nodes := len(s.machines)
		if it := p.items[s]; it != nil {
			nodes += len(it.machines)
		}
		total += nodes * s.shape.GPUs
		if s.spot {
			spot += nodes * s.shape.GPUs
		}
	}
	return float64(spot) <= p.round.cfg.MaxSpotShare*float64(total)+epsilon
}

func (p *purchase) commit(reason string) {
	for s, it := range p.items {
		for _, m := range it.machines {
			if m.node != nil {
				s.pool.setStage(m.ID, serving, p.round.Now)
			} else {
				s.pool.order(p.round.Now)
			}
			m.needed = true
			s.pool.orderReason = reason
		}
		s.machines = append(s.machines, it.machines...)
		s.draining = s.draining[it.revived:]
		s.layout = it.layout
	}
}

// growByOne adds one machine to a pool and returns it, or returns nil if a limit is reached.
func (r *round) growByOne(s *source, reason string) *machine {
	p := r.newPurchase()
	m := p.add(s)
	p.commit(reason)
	return m
}

// fillMinimums orders each pool's minimum. It runs before all other orders, so that they cannot use up the cost limit.
func (r *round) fillMinimums() {
	for _, s := range r.pools {
		inv := s.pool
		for n := inv.wantedAfterDrains(); n < inv.Min; n++ {
			if r.growByOne(s, "minimum size") == nil && r.newPurchase().reserve(s) {
				inv.order(r.Now) // The minimum applies to a failing pool too.
			}
		}
	}
}

// probe places a test order with each failing pool whose nodes are in demand, and whose backoff has ended.
func (r *round) probe() {
	for _, s := range r.pools {
		if s.limit != "" && s.pool.mayProbe(r.Now) && r.newPurchase().reserve(s) {
			s.pool.order(r.Now)
		}
	}
}
