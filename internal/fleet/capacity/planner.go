package capacity

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// A gang avoids spot nodes if it has less than deadlineMargin boot times to spare before its deadline.
const deadlineMargin = 2

// Planner turns demand into node counts. It is not safe for concurrent use.
type Planner struct {
	cfg      Config
	pools    []*inventory
	forecast forecast
	// reported is the state as of the last plan.
	reported State
}

// New returns a planner that continues from a stored state, which may be zero.
func New(cfg Config, s State) *Planner {
	p := new(Planner)
	p.load(cfg, s)
	return p
}

// Reconfigure replaces the pools and limits. It keeps the orders and the arrival history.
func (p *Planner) Reconfigure(cfg Config) { p.load(cfg, p.State()) }

func (p *Planner) load(cfg Config, s State) {
	p.cfg = cfg
	p.pools = nil
	for _, pool := range cfg.Pools {
		p.pools = append(p.pools, newInventory(pool, s.Pools[pool.Name]))
	}
}

// State returns a copy of the durable state.
func (p *Planner) State() State {
	s := State{Pools: make(map[string]PoolState, len(p.pools))}
	for _, inv := range p.pools {
		s.Pools[inv.Name] = inv.clone()
	}
	return s
}

// horizon returns the longest boot time of any pool.
func (p *Planner) horizon() time.Duration {
	longest := time.Second
	for _, inv := range p.pools {
		longest = max(longest, inv.bootTime())
	}
	return longest
}

// AvoidsSpot reports whether a gang with the given remaining work should enter the queue restricted to on-demand
// nodes. From the next round on, Plan.AvoidSpot decides.
func (p *Planner) AvoidsSpot(now, deadline time.Time, work time.Duration) bool {
	return !deadline.IsZero() && deadline.Sub(now.Add(work)) < deadlineMargin*p.horizon() &&
		slices.ContainsFunc(p.pools, func(inv *inventory) bool { return inv.Spot })
}

// round is the working state of one call to Plan.
type round struct {
	Input
	cfg      *Config
	forecast *forecast
	horizon  time.Duration
	// nodes holds the nodes of each pool, sorted by ID.
	nodes map[string][]Node
	// sources are the fixed nodes followed by the pools.
	sources, pools []*source
	classes        map[classKey]*class
	queues         map[queueKey]*machineQueue
	// skipped counts the candidate machines that the round has examined for a gang without booking them.
	skipped int
	plan    Plan
}

// Plan runs one round. The caller must apply its drains before the next one.
func (p *Planner) Plan(in Input) Plan {
	r := p.observe(in)
	r.enforceLimits()
	r.fillMinimums()
	r.projectQueue()
	r.coverForecast()
	r.probe()
	r.retainForLoad()
	for _, s := range r.pools {
		r.shrink(s)
		r.release(s)
		r.report(s)
	}
	r.plan.Prefetch = r.modelsInDemand()
	state := p.State()
	r.plan.Changed = !reflect.DeepEqual(state, p.reported)
	p.reported = state
	return r.plan
}

func (p *Planner) observe(in Input) *round {
	r := &round{Input: in, cfg: &p.cfg, forecast: &p.forecast, nodes: make(map[string][]Node), classes: make(map[classKey]*class)}
	r.plan.Waits = make(map[gang.ID]Wait)
	r.queues = make(map[queueKey]*machineQueue)
	for _, n := range in.Nodes {
		r.nodes[n.Pool] = append(r.nodes[n.Pool], n)
	}
	for _, inv := range p.pools {
		slices.SortFunc(r.nodes[inv.Name], func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
		r.plan.Joined = append(r.plan.Joined, inv.observe(in.Now, r.nodes[inv.Name], in.Demand.Cluster)...)
		r.drainFaulty(inv)
	}
	r.horizon = p.horizon()
	p.forecast.observe(in.Now, in.Demand, r.horizon)
	r.survey(p.pools)
	return r
}
