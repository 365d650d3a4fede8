package capacity

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// source holds the machines of a pool, or the fixed nodes of one shape, during a round.
type source struct {
	pool  *inventory // nil for fixed nodes
	shape Shape
	spot  bool
	boot  time.Duration
	// machines lists the machines in service, most valuable first, followed by the expected ones.
	machines []*machine
	// draining lists the machines that are being drained, and can return to service immediately.
	draining []*machine
	layout   layout
	// limit says why the pool could not grow in this round.
	limit string
}

func (s *source) name() string {
	if s.pool == nil {
		return ""
	}
	return s.pool.Name
}

// machine is a node or an expected node. Its times are relative to the start of the round.
type machine struct {
	Node
	node      *cluster.Node // nil until it is ready
	domains   []string      // the path of each of its domains, widest level first
	arrivesIn time.Duration
	// freeAfter is when each healthy GPU becomes free, in ascending order.
	freeAfter []time.Duration
	gangs     []*scheduler.GangDemand
	// longHeldGPUs counts the GPUs of gangs that will still run when a node ordered now is ready.
	longHeldGPUs int
	// spareGPUs is the number of GPUs that the current allocation has not used.
	spareGPUs float64
	// booked is set if a pending gang is projected onto the machine. needed is set if the machine carries part of the
	// expected load.
	booked, needed bool
}

// take occupies the GPUs that are free first.
func (m *machine) take(slots int, until time.Duration, long bool) {
	for i := range min(slots, len(m.freeAfter)) {
		m.freeAfter[i] = max(m.freeAfter[i], until)
	}
	slices.Sort(m.freeAfter)
	if long {
		m.longHeldGPUs = min(m.longHeldGPUs+slots, len(m.freeAfter))
	}
}

func (m *machine) busyUntil() time.Duration {
	if len(m.freeAfter) == 0 {
		return -1
	}
	return m.freeAfter[len(m.freeAfter)-1]
}

func readyMachine(observed Node, n *cluster.Node) *machine {
	healthy := 0
	for i := range n.GPUs {
		if n.GPUs[i].Healthy {
			healthy++
		}
	}
	return &machine{Node: observed, node: n, domains: paths(n.Domains), freeAfter: make([]time.Duration, healthy)}
}

func (s *source) expectedMachine(l *layout, in time.Duration) *machine {
	in = max(in, time.Second)
	return &machine{domains: l.next(), arrivesIn: in, freeAfter: slices.Repeat([]time.Duration{in}, s.shape.GPUs)}
}

// survey builds the sources from the nodes, the running gangs and the orders.
func (r *round) survey(pools []*inventory) {
	byID := make(map[string]*machine, len(r.Nodes))
	for _, inv := range pools {
		r.pools = append(r.pools, r.surveyPool(inv, byID))
	}
	r.surveyFixed(byID)
	r.sources = append(r.sources, r.pools...)
	for i := range r.Demand.Running {
		g := &r.Demand.Running[i]
		for _, member := range g.Placement {
			if m := byID[member.Node]; m != nil {
				m.take(shapeOf(m.node).slots(len(member.GPUs), g.Spec.MemberNeed), max(g.End.Sub(r.Now), time.Second), r.outlasts(g))
				m.gangs = append(m.gangs, g)
			}
		}
	}
	for _, s := range r.pools {
		slices.SortStableFunc(s.machines, func(a, b *machine) int { return s.compareValue(b, a) })
		r.surveyOrders(s)
	}
}

// outlasts reports whether a running gang will still run when a node ordered now is ready.
func (r *round) outlasts(g *scheduler.GangDemand) bool { return g.End.Sub(r.Now) > r.horizon }

func (r *round) surveyPool(inv *inventory, byID map[string]*machine) *source {
	s := &source{pool: inv, shape: inv.Delivered, spot: inv.Spot, boot: inv.bootTime(), layout: newLayout(&inv.Pool, r.Demand.Cluster.Levels())}
	for _, observed := range r.nodes[inv.Name] {
		byID[observed.ID] = nil
		n := r.Demand.Cluster.Node(observed.ID)
		stage := inv.Members[observed.ID].Stage
		if n == nil || observed.Phase != Ready || stage == starting {
			continue
		}
		m := readyMachine(observed, n)
		byID[m.ID] = m
		s.layout.add(m.domains)
		if stage == serving {
			s.machines = append(s.machines, m)
		} else if len(m.freeAfter) > 0 {
			s.draining = append(s.draining, m)
		}
	}
	if hasDatacenters(s.layout.levels) && len(s.layout.nodes) == 0 {
		if name, known := r.expectedDatacenter(&inv.Pool); known {
			s.layout.children[""] = paths([]string{name})
		}
	}
	return s
}

func (r *round) surveyFixed(byID map[string]*machine) {
	for _, n := range r.Demand.Cluster.Nodes() {
		if _, pooled := byID[n.ID]; pooled || n.Usable() == 0 {
			continue
		}
		i := slices.IndexFunc(r.sources, func(s *source) bool { return s.shape == shapeOf(n) && s.spot == n.Spot })
		if i < 0 {
			i = len(r.sources)
			r.sources = append(r.sources, &source{shape: shapeOf(n), spot: n.Spot})
		}
		byID[n.ID] = readyMachine(Node{ID: n.ID}, n)
		r.sources[i].machines = append(r.sources[i].machines, byID[n.ID])
	}
}

// surveyOrders adds the nodes that are ordered or starting. It ignores the orders of a failing pool.
func (r *round) surveyOrders(s *source) {
	expect := func(ordered time.Time) {
		s.machines = append(s.machines, s.expectedMachine(&s.layout, min(s.boot, ordered.Add(s.boot).Sub(r.Now))))
	}
	for _, n := range r.nodes[s.pool.Name] {
		if m := s.pool.Members[n.ID]; m.Stage == starting {
			expect(cmp.Or(m.Ordered, m.Since))
		}
	}
	for _, o := range s.pool.Orders {
		if o.expected() && !s.pool.failing() {
			expect(o.At)
		}
	}
}

// compareValue orders ready machines by the cost of removing them.
func (s *source) compareValue(a, b *machine) int {
	if c := cmp.Or(cmp.Compare(a.longHeldGPUs, b.longHeldGPUs), cmp.Compare(a.busyUntil(), b.busyUntil())); c != 0 {
		return c
	}
	return cmp.Or(
		cmp.Compare(len(a.freeAfter), len(b.freeAfter)),
		cmp.Compare(min(1, len(a.node.Loaded())), min(1, len(b.node.Loaded()))),
		cmp.Compare(min(1, a.CachedBytes), min(1, b.CachedBytes)),
		cmp.Compare(s.layout.nodes[a.leaf()], s.layout.nodes[b.leaf()]),
		cmp.Compare(b.leaf(), a.leaf()),
		cmp.Compare(a.CachedBytes, b.CachedBytes),
	)
}

func (m *machine) leaf() string { return m.domain(len(m.domains) - 1) }

// domain returns the path at a level; -1 is the whole cluster.
func (m *machine) domain(level int) string {
	if level < 0 {
		return ""
	}
	return m.domains[level]
}
