package capacity

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	maxPrefetch = 8
	// prefetchShare is the share of the demand that prefetched models should cover.
	prefetchShare = 0.95
)

// report adds a pool's count, status and drains to the plan.
func (r *round) report(s *source) {
	inv := s.pool
	p := PoolPlan{
		Name: inv.Name, Wanted: min(inv.wanted(), inv.Max), Boot: s.boot, Failing: inv.failing(), Mismatch: inv.Delivered.shortOf(inv.Configured),
		Pending: len(inv.Orders), Overdue: inv.countOrders(overdue) + inv.countOrders(abandoned),
		HourlyCost: float64(len(inv.Members)-inv.replacedNodes) * inv.Price, CommittedCost: float64(inv.committed()) * inv.Price,
	}
	for _, n := range r.nodes[inv.Name] {
		switch m := inv.Members[n.ID]; {
		case m.Stage == starting:
			p.Pending++
		case m.Stage == serving && n.Phase == Ready:
			p.Ready++
		case m.Stage == serving || m.Stage == reclaimed || m.Stage == replaced:
			p.Unavailable++
		default:
			p.Draining++
			r.plan.Drains = append(r.plan.Drains, Drain{n.ID, m.Stage == evicting})
			if m.Stage == released && r.Now.Sub(m.Since) > removalTimeout {
				p.Stuck = append(p.Stuck, n.ID)
			}
		}
	}
	if p.Pending == 0 {
		inv.orderReason = ""
	}
	if p.Draining == 0 {
		inv.drainReason = ""
	}
	p.Reason = r.reason(s, &p)
	if node := r.uploadingNode(inv); node != "" {
		// This may exceed a lowered maximum.
		p.Wanted = min(inv.committed()-inv.countNodes(released), max(inv.Max, len(inv.Members), inv.wanted()))
		if p.Draining > 0 {
			p.Reason = fmt.Sprintf("scale-in waits for node %.8s to upload partial output", node)
		}
	}
	r.plan.Pools = append(r.plan.Pools, p)
}

func (r *round) reason(s *source, p *PoolPlan) string {
	switch inv := s.pool; {
	case inv.countNodes(reclaimed) > 0:
		return "spot nodes are being reclaimed"
	case p.Failing && p.Pending+p.Draining > 0:
		return "ordered nodes have not become ready"
	case s.limit != "":
		return s.limit
	case p.Pending > p.Overdue:
		return cmp.Or(inv.orderReason, "nodes are on their way")
	case p.Draining > 0:
		return cmp.Or(inv.drainReason, "surplus nodes are leaving")
	case p.Wanted == 0:
		return "no demand"
	case p.Wanted <= inv.Min:
		return "minimum size"
	case len(inv.surplus) > 0:
		return fmt.Sprintf("surplus nodes are kept for %s", r.cfg.ScaleDownAfter)
	case r.forecast.prediction.gpus > 0:
		return fmt.Sprintf("arrivals need %.0f GPUs and headroom %.0f", r.forecast.prediction.gpus, r.forecast.prediction.headroom)
	}
	return "nodes are in use"
}

// shortOf describes the first way in which a shape falls short of want, or returns "". Memory and CPU may be 5 %
// less, because hardware reports less than its nominal size.
func (s Shape) shortOf(want Shape) string {
	less := func(have, want int) bool { return have > 0 && have*100 < want*95 }
	switch {
	case s.GPUs < want.GPUs || !gpumodel.Matches(want.GPU, s.GPU):
		return fmt.Sprintf("nodes have %d x %s, not %d x %s", s.GPUs, s.GPU, want.GPUs, want.GPU)
	case less(s.GPUMemoryMiB, want.GPUMemoryMiB):
		return fmt.Sprintf("GPUs have %d MiB, not %d", s.GPUMemoryMiB, want.GPUMemoryMiB)
	case less(s.Allocatable.MemoryMiB, want.Allocatable.MemoryMiB):
		return fmt.Sprintf("nodes have %d MiB of memory, not %d", s.Allocatable.MemoryMiB, want.Allocatable.MemoryMiB)
	case less(s.Allocatable.CPUMHz, want.Allocatable.CPUMHz):
		return fmt.Sprintf("nodes have %d MHz of CPU, not %d", s.Allocatable.CPUMHz, want.Allocatable.CPUMHz)
	}
	return ""
}

// modelsInDemand ranks models by the GPUs of their expected, running and pending gangs.
func (r *round) modelsInDemand() []Model {
	gpus := make(map[string]float64)
	newest := make(map[string]Model)
	total := 0.0
	add := func(g *scheduler.GangDemand, amount float64) {
		if s := g.Spec; s.Model != "" {
			gpus[s.Model] += amount
			newest[s.Model] = Model{s.Model, s.Pins}
			total += amount
		}
	}
	for _, p := range r.forecast.prediction.mix {
		add(p.sample, p.amount*r.forecast.prediction.gpus)
	}
	for _, gangs := range [][]scheduler.GangDemand{r.Demand.Running, r.Demand.Pending} {
		for i := range gangs {
			add(&gangs[i], float64(gangs[i].GPUs))
		}
	}
	models := slices.SortedFunc(maps.Values(newest), func(a, b Model) int {
		return cmp.Or(cmp.Compare(gpus[b.Name], gpus[a.Name]), cmp.Compare(a.Name, b.Name))
	})
	n := 0
	for covered := 0.0; n < min(len(models), maxPrefetch) && covered < prefetchShare*total; n++ {
		covered += gpus[models[n].Name]
	}
	return models[:n]
}
