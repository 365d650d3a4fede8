package fleets

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// stabilization is how long a threshold fleet keeps its highest count. It is the Nomad
// Autoscaler's default cooldown.
const stabilization = 5 * time.Minute

// spread divides GPUs among pools: on-demand before spot, then by price per GPU.
func spread(pools []capacity.Pool, gpus int) map[string]int {
	counts := make(map[string]int)
	for _, p := range pools {
		counts[p.Name] = p.Min
		gpus = gpus - p.Min*p.GPUs
	}
	byPrice := slices.SortedStableFunc(slices.Values(pools), func(a, b capacity.Pool) int {
		return cmp.Compare(a.Price/float64(a.GPUs), b.Price/float64(b.GPUs))
	})
	for _, spot := range []bool{false, true} {
		for _, p := range byPrice {
			if p.Spot == spot && gpus > 0 {
				more := min(p.Max-p.Min, (gpus+p.GPUs-1)/p.GPUs)
				counts[p.Name] = p.Min + more
				gpus = gpus - more*p.GPUs
			}
		}
	}
	return counts
}

// fixed is a fleet that never changes its size.
type fixed struct {
	pools  []capacity.Pool
	counts map[string]int
}

func (f fixed) Plan(capacity.Input) (plan capacity.Plan) {
	for _, p := range f.pools {
		plan.Pools = append(plan.Pools, capacity.PoolPlan{Name: p.Name, Wanted: f.counts[p.Name]})
	}
	return plan
}

// threshold sizes a fleet so that allocated GPUs are a target share of it. So that the fleet can grow from zero, it
// also keeps capacity for the widest pending gang.
type threshold struct {
	pools     []capacity.Pool
	target    float64
	fixedGPUs int
	// initial is the minimum number of GPUs during the first stabilization period.
	initial int
	recent  []recommendation
}

type recommendation struct {
	at   time.Time
	gpus int
}

func (t *threshold) Plan(in capacity.Input) capacity.Plan {
	allocated := 0
	widest := 0
	for _, g := range in.Demand.Running {
		allocated += g.GPUs
	}
	for _, g := range in.Demand.Pending {
		widest = max(widest, g.GPUs)
	}
	gpus := max(int(math.Ceil(float64(allocated)/t.target)), allocated+widest, t.initial)
	t.recent = slices.DeleteFunc(t.recent, func(r recommendation) bool { return r.gpus <= gpus || in.Now.Sub(r.at) > stabilization })
	t.recent = append(t.recent, recommendation{in.Now, gpus})
	t.initial = 0

	counts := spread(t.pools, t.recent[0].gpus-t.fixedGPUs)
	plan := fixed{t.pools, counts}.Plan(in)
	plan.Drains = idleSurplus(in, counts)
	return plan
}

// idleSurplus picks idle nodes beyond the counts: those already picked, then cold ones, then any.
func idleSurplus(in capacity.Input, counts map[string]int) (drains []capacity.Drain) {
	nodes := make(map[string]int)
	var idle []capacity.Node
	for _, n := range in.Nodes {
		nodes[n.Pool]++
		if in.Demand.Cluster.Node(n.ID).Used() == 0 {
			idle = append(idle, n)
		}
	}
	value := func(n *cluster.Node) int { return n.Usable().Count() + len(n.Loaded()) }
	slices.SortStableFunc(idle, func(a, b capacity.Node) int {
		return value(in.Demand.Cluster.Node(a.ID)) - value(in.Demand.Cluster.Node(b.ID))
	})
	for _, n := range idle {
		if nodes[n.Pool] > counts[n.Pool] {
			nodes[n.Pool]--
			drains = append(drains, capacity.Drain{Node: n.ID})
		}
	}
	return drains
}
