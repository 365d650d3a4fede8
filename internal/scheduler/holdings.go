package scheduler

import (
	"math/bits"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// holdings is what an account runs in each tier, by rank, once the ordered stops are done.
type holdings []struct {
	gpus, pinned, surcharge int
}

func countHoldings(e *Engine, a *fairshare.Account) holdings {
	out := make(holdings, len(e.tiers))
	for r := range e.runs.of(a) {
		h, gpus := &out[r.tier.rank], r.size.GPUs()
		if r.stop != nil {
			gpus = min(gpus, r.stop.To)
		}
		h.gpus, h.pinned, h.surcharge = h.gpus+gpus, h.pinned+gpus*btoi(r.spec.Pinned), h.surcharge+r.surcharge()*btoi(gpus > 0)
	}
	return out
}

// downTo counts the GPUs in a tier and those above it, and all that cannot be preempted. For nil it counts all.
func (h holdings) downTo(t *tier) (gpus int) {
	for rank, in := range h {
		if t == nil || rank <= t.rank {
			gpus += in.gpus
		} else {
			gpus += in.pinned
		}
	}
	return gpus
}

// surcharge is how many GPUs, beyond its own, a member is charged for its share of a node's CPU or memory.
func surcharge(n *cluster.Node, gpus int, need gang.Need) int {
	cost, all, dominant := n.Cost(need), len(n.GPUs), 0
	if n.Capacity.CPUMHz > 0 {
		dominant = all * cost.CPUMHz / n.Capacity.CPUMHz
	}
	if n.Capacity.MemoryMiB > 0 {
		dominant = max(dominant, all*cost.MemoryMiB/n.Capacity.MemoryMiB)
	}
	return max(0, min(dominant, all)-gpus)
}

func (s *seat) setSurcharge(gpus int) {
	s.run.tenant.AddSurcharge(gpus - s.surcharge)
	s.surcharge = gpus
}

func (r *run) surcharge() (gpus int) {
	for _, s := range r.seats {
		if s != nil {
			gpus += s.surcharge
		}
	}
	return gpus
}

func (h holdings) surcharge() (gpus int) {
	for _, in := range h {
		gpus += in.surcharge
	}
	return gpus
}

// surchargeOf is a pending gang's surcharge on the first node that could run it.
func (e *Engine) surchargeOf(w *pending) int {
	z := &w.sizes[0]
	if z.Need == (gang.Need{}) {
		return 0
	}
	return memoize(e.cache, e.cache.surcharges, w.shape, func() int {
		for _, n := range e.cluster.Nodes() {
			if gang.GPUMatches(z.GPU, n.Model) && len(n.GPUs) >= z.PerNode && z.Accepts(n, cluster.Total) {
				return z.Members * surcharge(n, z.PerNode, z.Need)
			}
		}
		return 0
	})
}

// wantedModels lists the GPU models that a tier's pending gangs can use.
func (e *Engine) wantedModels(t *tier) []string {
	return slices.DeleteFunc(slices.Clone(e.cluster.Models()), func(model string) bool {
		return !slices.ContainsFunc(t.classes, func(c *class) bool { return c.gpus > 0 && slices.Contains(e.cache.usableModels(c.shape), model) })
	})
}

// standing is what the owners in a tier hold of some GPU models once the plans are done, and their shares of them.
type standing struct {
	fairshare.Contest
	shares map[*fairshare.Account]float64
}

// measureStanding covers the GPU models that a tier's pending gangs can use, or a victim that requires a model.
func measureStanding(e *Engine, t *tier, gpu string) standing {
	contest, wanted := e.requests(t), e.wantedModels(t)
	counts := func(model string) bool { return gang.GPUMatches(gpu, model) || slices.Contains(wanted, model) }
	free := 0
	for _, model := range e.cluster.Models() {
		free += e.cluster.Root().GPUs(cluster.Free, model) * btoi(counts(model))
	}
	for _, r := range e.runs.byEnd {
		free -= r.surcharge()
		charged := r.size.GPUs() + r.surcharge()
		switch {
		case r.tier != t || !counts(r.gpu):
		case r.stop == nil:
			contest.Add(r.tenant, fairshare.Stake{Held: charged})
		default:
			contest.Add(r.tenant, fairshare.Stake{Held: r.stop.To, Requested: max(0, charged-r.stop.To)})
		}
	}
	for _, p := range e.plans.all {
		if w := e.queue.byID[p.owner]; w != nil && w.tier == t {
			gpus := p.target.Size.GPUs()
			contest.Add(w.tenant, fairshare.Stake{Held: gpus, Requested: -min(gpus, contest[w.tenant].Requested)})
		}
	}
	return standing{contest, contest.Shares(max(0, free))}
}

// requests returns a contest of what a tier's pending gangs request.
func (e *Engine) requests(t *tier) fairshare.Contest {
	contest := make(fairshare.Contest)
	for _, c := range t.classes {
		for _, q := range c.subqueues {
			if w := q.All()[0]; q.gpus > 0 && !c.shape.warmup && !e.cache.stuck(c.shape) && w.tenant.Excess(w.fewestGPUs()) == 0 {
				charged := w.Spec.GPUs + e.surchargeOf(w)
				contest.Add(q.tenant, fairshare.Stake{Requested: q.gpus / w.Spec.GPUs * charged, Width: charged})
			}
		}
	}
	return contest
}

// sampledPeriod returns the start of the last review period in which debts were due to be sampled. The instant moves by
// the golden ratio (Fibonacci hashing), because a fixed one would always see the same phase of a periodic load.
func (e *Engine) sampledPeriod() time.Time {
	start, period := e.periodStart(), e.cfg.reviewPeriod()
	if offset, _ := bits.Mul64(uint64(start.UnixNano()/int64(period))*0x9e3779b97f4a7c15, uint64(period)); e.now.Sub(start) < time.Duration(offset) {
		return start.Add(-period)
	}
	return start
}

// settleDebts charges the tenants of each tier for what they held, over some time, of the GPUs that its pending gangs can use.
func (e *Engine) settleDebts(elapsed time.Duration) {
	contests, wanted, free := make([]fairshare.Contest, len(e.tiers)), make([][]string, len(e.tiers)), e.cluster.GPUs(cluster.Free)
	for _, t := range e.tiers {
		contests[t.rank], wanted[t.rank] = e.requests(t), e.wantedModels(t)
	}
	for _, r := range e.runs.byEnd {
		free -= r.surcharge()
		if c := contests[r.tier.rank]; len(c) > 0 && slices.Contains(wanted[r.tier.rank], r.gpu) {
			charged := r.heldGPUs() + r.surcharge()
			c.Add(r.tenant, fairshare.Stake{Held: charged, Width: charged})
		}
	}
	e.ledger.Settle(elapsed, max(0, free), contests)
}
