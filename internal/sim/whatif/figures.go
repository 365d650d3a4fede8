package whatif

import (
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/sim"
	"github.com/gangd/gangd/internal/sim/report"
)

// Figures summarizes the period, as it was measured or replayed.
type Figures struct {
	// Change describes how a replay differs from the cluster, or is empty.
	Change string `json:"change,omitempty"`
	// GPUs is the size of a replayed cluster, with its pools at their maximum. Utilization is the share of its GPU time
	// that the gangs held.
	GPUs        int     `json:"gpus,omitempty"`
	Utilization float64 `json:"utilization,omitempty"`
	// Unfinished counts the gangs that were pending or running at the end. Rejected counts those that could never run,
	// which count towards no other figure.
	Unfinished int `json:"unfinished"`
	Rejected   int `json:"rejected"`
	// Wait is each gang's total time in the queue, before the first start and between attempts.
	Wait         report.Spread            `json:"wait_s"`
	WaitByTier   map[string]report.Spread `json:"wait_s_by_tier"`
	WaitByTenant map[string]report.Spread `json:"wait_s_by_tenant"`
	// Held is the gangs' GPU time. Loading is the part spent starting, and Lost is the part that had to be repeated.
	Held        float64 `json:"held_gpu_s"`
	Loading     float64 `json:"loading_gpu_s"`
	Lost        float64 `json:"lost_gpu_s"`
	Preemptions int     `json:"preemptions"`
}

// waits collects the waits of gangs, in seconds.
type waits struct {
	all              []float64
	byTier, byTenant map[string][]float64
}

func newWaits() *waits {
	return &waits{byTier: make(map[string][]float64), byTenant: make(map[string][]float64)}
}

func (w *waits) add(tier, tenant string, waited time.Duration) {
	w.all = append(w.all, waited.Seconds())
	w.byTier[tier] = append(w.byTier[tier], waited.Seconds())
	w.byTenant[tenant] = append(w.byTenant[tenant], waited.Seconds())
}

func (w *waits) summarize(into *Figures) {
	into.Wait = report.SpreadOf(w.all)
	into.WaitByTier = spreads(w.byTier)
	into.WaitByTenant = spreads(w.byTenant)
}

func spreads(byClass map[string][]float64) map[string]report.Spread {
	out := make(map[string]report.Spread, len(byClass))
	for class, values := range byClass {
		out[class] = report.SpreadOf(values)
	}
	return out
}

// Measured returns the figures of the real cluster.
func (h *History) Measured() Figures {
	var f Figures
	w := newWaits()
	for _, g := range h.Gangs {
		m := g.Measured
		w.add(g.Spec.Tier, g.Spec.Tenant, m.Waited)
		f.Held += m.Held
		f.Loading += m.Loading
		f.Lost += m.Lost
		f.Preemptions += m.Preemptions
		if g.Partial && !g.State.Terminal() {
			f.Unfinished++
		}
	}
	w.summarize(&f)
	return f
}

// Replayed returns the figures of a simulation of the history.
func (h *History) Replayed(s *config.Scenario, lives []sim.Life, summary *sim.Summary) Figures {
	f := Figures{Preemptions: summary.Preemptions}
	w := newWaits()
	for _, l := range lives {
		if l.Rejected {
			f.Rejected++
			continue
		}
		w.add(l.Gang.Spec.Tier, l.Gang.Spec.Tenant, l.Waited)
		f.Held += l.Held
		f.Loading += l.Loading
		f.Lost += l.Lost
		if l.Outcome == "" {
			f.Unfinished++
		}
	}
	w.summarize(&f)
	for _, n := range s.Nodes {
		f.GPUs += len(n.GPUs)
	}
	afterLastGang := h.Length() - time.Duration(summary.Makespan) // the simulation ends with its last gang
	if capacity := float64(summary.GPUSeconds.Capacity) + float64(f.GPUs)*afterLastGang.Seconds(); capacity > 0 {
		f.Utilization = f.Held / capacity
	}
	for _, p := range s.Capacity.Pools {
		f.GPUs += p.Max * p.GPUs
	}
	return f
}
