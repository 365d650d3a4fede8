package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// shortlistExtra is how many candidates beyond one per member the first search considers.
const shortlistExtra = 3

// loading reports whether a run is still loading its weights.
func (r *run) loading(now time.Time) bool { return r.cold && now.Before(r.ready) }

// preemptWarm preempts gangs on lanes of w's model, if they lose less than a load costs.
// The lanes stay warm, so a victim's loss includes no reload.
func (e *Engine) preemptWarm(w *waiter, sizes []placement.Size) bool {
	for _, z := range sizes {
		if !e.horizon(w.tier, w.shape, &z, warmpool.SpareLanes).Preempts || !e.mayClear(w.tier, &z) {
			continue
		}
		pool := w.shape.pool(&z)
		candidates, gpus := e.loadedVictims(w.tier, pool, z.GPUs(), func(p cluster.Pool) bool { return p == pool })
		if gpus == 0 || !e.hasFreeLanes(pool, z.Members-gpus/z.PerNode) {
			continue
		}
		z.Warm = pool.Model
		chosen, f := e.chooseAmong(w, z, candidates)
		loss := 0.0
		for _, c := range chosen {
			loss += c.Loss
		}
		if len(chosen) > 0 && loss <= float64(z.GPUs())*w.shape.load.Seconds() {
			e.carryOut(w, f, runsOf(chosen))
			return true
		}
	}
	return false
}

// preemptCold preempts gangs in the pools within a claimant's reach.
func (e *Engine) preemptCold(w *waiter, sizes []placement.Size, c warmpool.Claimant) bool {
	for _, z := range sizes {
		if !e.horizon(w.tier, w.shape, &z, c.Reach).Preempts || !e.mayClear(w.tier, &z) {
			continue
		}
		candidates, gpus := e.loadedVictims(w.tier, c.Pool, z.GPUs(), func(p cluster.Pool) bool { return e.pools.Evictable(p, c) > 0 })
		if gpus == 0 || gpus < z.GPUs() && e.supplyFor(w.tier).Horizon(w.shape.pool(&z), z.GPUs()-gpus, c.Reach, c.IdleSince).Cold != reservation.Never {
			continue
		}
		mark := e.cluster.Mark()
		e.pools.Fence(c)
		chosen, f := e.chooseAmong(w, z, candidates)
		e.cluster.Rollback(mark)
		if len(chosen) > 0 {
			e.carryOut(w, f, runsOf(chosen))
			return true
		}
		e.potentialOf(w.tier) // spares the gangs behind it a search in vain
	}
	return false
}

// loadedVictims lists the runs in some pools that a tier may preempt and that have finished
// loading, and counts their unreserved GPUs until there are enough.
// The list is valid until the next call.
func (e *Engine) loadedVictims(t *tier, own cluster.Pool, enough int, within func(cluster.Pool) bool) (candidates []preemption.Candidate, gpus int) {
	if !e.mayPlan() {
		return nil, 0
	}
	e.lenders = e.lenders[:0]
	for g := range e.groupsBelow(t) {
		if !within(g.pool) {
			continue
		}
		for _, r := range g.runs {
			if r.stop != nil || !r.settled(e.now) {
				continue
			}
			if gpus < enough {
				gpus += e.unreserved(r)
			}
			reload := r.shape.load
			if g.pool == own {
				reload = 0
			}
			loss, _ := e.loss(r, t.Grace, reload)
			e.lenders = append(e.lenders, preemption.Candidate{Run: r, Loss: loss})
		}
	}
	return e.lenders, gpus
}

// chooseAmong searches the cheapest few candidates, and all of them if that fails.
func (e *Engine) chooseAmong(w *waiter, z placement.Size, candidates []preemption.Candidate) ([]preemption.Candidate, *placement.Result) {
	if z.PerNode == 0 || z.Missing != "" {
		return nil, nil
	}
	z.Request = e.placer.Relax(z.Request)
	q := e.victimQuery(w, z)
	q.Domains = func(model string) (domains []*cluster.Domain) {
		e.placer.Descend(e.cluster.Root(), -1, z.Require,
			func(d *cluster.Domain) bool { return d.NodesWith(cluster.Usable, model, z.PerNode) >= z.Members },
			func(d *cluster.Domain) { domains = append(domains, d) })
		return domains
	}
	list := preemption.Cheapest(candidates, z.Members+shortlistExtra)
	q.Candidates = func() []preemption.Candidate { return list }
	chosen, f, truncated := e.selector.ChooseVictims(q)
	if f == nil && len(list) < len(candidates) {
		list = candidates
		slices.SortFunc(list, preemption.Candidate.Compare)
		chosen, f, truncated = e.selector.ChooseVictims(q)
	}
	e.Counts.CutSearches += truncated
	return chosen, f
}

func (e *Engine) unreserved(r *run) (gpus int) {
	for _, s := range r.seats {
		if s != nil {
			gpus += (s.GPUs &^ e.calendar.Timeline(s.Node).Reserved()).Count()
		}
	}
	return gpus
}
