package scheduler

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// holdings is what an account runs in each tier, by rank, once the ordered stops are done.
type holdings []struct {
	gpus, pinned int
	// charged counts the dominant resource, in GPUs.
	charged int
}

func countHoldings(e *Engine, a *fairshare.Account) holdings {
	out := make(holdings, len(e.tiers))
	for r := range e.runs.of(a) {
		h, gpus := &out[r.tier.rank], r.size.GPUs()
		if r.stop != nil {
			gpus = min(gpus, r.stop.To)
		}
		h.gpus, h.pinned, h.charged = h.gpus+gpus, h.pinned+gpus*btoi(r.spec.Pinned), h.charged+gpus+r.surcharge()*btoi(gpus > 0)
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

// surchargeBeside is the gang's surcharge on nodes like those of a run.
func (w *pending) surchargeBeside(r *run) int {
	z := &w.sizes[0]
	for _, s := range r.seats {
		if s != nil {
			return z.Members * surcharge(s.Node, z.PerNode, z.Need)
		}
	}
	return 0
}

// settleDebts charges the tenants of each tier with blocked gangs for what they held over some time.
func (e *Engine) settleDebts(elapsed time.Duration) {
	contests := make([]fairshare.Contest, len(e.tiers))
	for _, t := range e.tiers {
		if !t.leader.queued() {
			continue
		}
		contests[t.rank] = make(fairshare.Contest)
		for _, c := range t.classes {
			for _, q := range c.subqueues {
				if w := q.All()[0]; q.gpus > 0 && !c.shape.warmup && !e.cache.stuck(c.shape) && !w.overQuota() {
					contests[t.rank].Add(q.tenant, fairshare.Stake{Requested: q.gpus, Width: w.Spec.GPUs})
				}
			}
		}
	}
	for _, r := range e.runs.byEnd {
		if c := contests[r.tier.rank]; c != nil {
			charged := r.heldGPUs() + r.surcharge()
			c.Add(r.tenant, fairshare.Stake{Held: charged, Width: charged})
		}
	}
	e.ledger.Settle(elapsed, e.cluster.GPUs(cluster.Free), contests)
}
