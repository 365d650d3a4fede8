package fleets

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// stabilization is how long a threshold fleet keeps its highest recommended size before it shrinks. It is the Nomad
// Autoscaler's default cooldown.
const stabilization = 5 * time.Minute

// nodeCounts returns how many nodes of each pool provide the given GPUs. Every pool gets its minimum. The remaining
// GPUs come from on-demand pools before spot pools, and from the lowest price per GPU first.
func nodeCounts(pools []capacity.Pool, gpus int) map[string]int {
	counts := make(map[string]int)
	for _, p := range pools {
		counts[p.Name] = p.Min
		gpus -= p.Min * p.GPUs
	}
	byPrice := slices.SortedStableFunc(slices.Values(pools), func(a, b capacity.Pool) int {
		return cmp.Compare(a.Price/float64(a.GPUs), b.Price/float64(b.GPUs))
	})
	for _, spot := range []bool{false, true} {
		for _, p := range byPrice {
			if p.Spot == spot && gpus > 0 {
				extraNodes := min(p.Max-p.Min, (gpus+p.GPUs-1)/p.GPUs)
				counts[p.Name] = p.Min + extraNodes
				gpus -= extraNodes * p.GPUs
			}
		}
	}
	return counts
}

// fixedScaler keeps each pool at a constant number of nodes.
type fixedScaler struct {
	pools  []capacity.Pool
	counts map[string]int
}

func (f fixedScaler) Plan(capacity.Input) (plan capacity.Plan) {
	for _, p := range f.pools {
		plan.Pools = append(plan.Pools, capacity.PoolPlan{Name: p.Name, Wanted: f.counts[p.Name]})
	}
	return plan
}

// thresholdScaler sizes a fleet so that the allocated GPUs are the share target of all its GPUs. It also keeps enough
// free GPUs for the widest pending gang, because an empty fleet would otherwise never grow.
type thresholdScaler struct {
	pools     []capacity.Pool
	target    float64
	fixedGPUs int
	// initialGPUs is the minimum number of GPUs during the first stabilization period.
	initialGPUs int
	recent      []recommendation
}

// recommendation is the fleet size that thresholdScaler computed at one time.
type recommendation struct {
	at   time.Time
	gpus int
}

func (t *thresholdScaler) Plan(in capacity.Input) capacity.Plan {
	allocated := 0
	widest := 0
	for _, g := range in.Demand.Running {
		allocated += g.GPUs
	}
	for _, g := range in.Demand.Pending {
		widest = max(widest, g.GPUs)
	}
	gpus := max(int(math.Ceil(float64(allocated)/t.target)), allocated+widest, t.initialGPUs)
	t.recent = slices.DeleteFunc(t.recent, func(r recommendation) bool { return r.gpus <= gpus || in.Now.Sub(r.at) > stabilization })
	t.recent = append(t.recent, recommendation{in.Now, gpus})
	t.initialGPUs = 0

	counts := nodeCounts(t.pools, t.recent[0].gpus-t.fixedGPUs)
	plan := fixedScaler{t.pools, counts}.Plan(in)
	plan.Drains = idleSurplus(in, counts)
	return plan
}

// idleSurplus picks the idle nodes to drain so that each pool shrinks to its size in counts. It prefers nodes that
// are already draining, and then nodes with no models loaded.
func idleSurplus(in capacity.Input, counts map[string]int) (drains []capacity.Drain) {
	nodes := make(map[string]int)
	var idle []capacity.Node
	for _, n := range in.Nodes {
		nodes[n.Pool]++
		if in.Demand.Cluster.Node(n.ID).Used() == 0 {
			idle = append(idle, n)
		}
	}
	keepScore := func(n *cluster.Node) int { return n.Usable().Count() + len(n.Loaded()) }
	slices.SortStableFunc(idle, func(a, b capacity.Node) int {
		return keepScore(in.Demand.Cluster.Node(a.ID)) - keepScore(in.Demand.Cluster.Node(b.ID))
	})
	for _, n := range idle {
		if nodes[n.Pool] > counts[n.Pool] {
			nodes[n.Pool]--
			drains = append(drains, capacity.Drain{Node: n.ID})
		}
	}
	return drains
}
