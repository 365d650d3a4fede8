package scheduler

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// price is what an option costs: first the service levels that it misses, then the time
// until the gang ends plus the GPU time that it uses or wastes, in seconds.
type price struct {
	misses  int
	seconds float64
}

func (p price) below(o price) bool {
	return p.misses < o.misses || p.misses == o.misses && p.seconds < o.seconds
}

// pricing prices the options of one gang.
type pricing struct {
	gang   *pending
	timing placement.Timing
	claim  *laneClaim
	// wastePrice is the price of occupying the gang's preferred number of GPUs for a second.
	wastePrice float64
}

func newPricing(e *Engine, w *pending, claim *laneClaim) pricing {
	p := pricing{gang: w, timing: w.timing(e.now), claim: claim}
	if w.shape.loadMatters || len(w.sizes) > 1 {
		p.wastePrice = e.cache.contention().wastePrice(w)
	}
	return p
}

// laneSetup is the time to make lanes on these GPUs ready for the gang's model. Members
// prepare in parallel.
func (w *pending) laneSetup(holds []reservation.Hold, now time.Time) (longest time.Duration) {
	for i := 0; i < len(holds) && longest < w.shape.load; i++ {
		longest = max(longest, w.shape.setupOn(holds[i].Timeline.Node, holds[i].GPUs, now))
	}
	return longest
}

// startup is the time from a start on these GPUs to the first step.
func (w *pending) startup(holds []reservation.Hold, now time.Time) time.Duration {
	return max(w.laneSetup(holds, now), w.timing(time.Time{}).Restore)
}

func (p *pricing) priceOf(o *option) price {
	z, startup := &o.target.Size, p.gang.startup(o.holds, p.timing.Now.Add(o.delay))
	run, waste := p.timing.RunTime(*z, o.target.GPU), o.loss
	if p.gang.shape.loadMatters {
		run += time.Duration(float64(run) * tuning.spanSlowdown * float64(extraLevels(z, o.holds)))
		switch {
		case o.action == preempt:
			waste += float64(z.GPUs()) * startup.Seconds()
		case p.paysForEvictions():
			waste += p.claim.evictionCost(o.holds)
		}
	}
	return p.total(z, o.delay+startup, run, waste)
}

// paysForEvictions is false once a gang's patience has run out: it then only minimizes its delay.
func (p *pricing) paysForEvictions() bool {
	return p.gang.shape.loadMatters && p.claim.access != allLanes
}

// floor is a lower bound on the price of any option at a size that a narrower source has not offered.
func (p *pricing) floor(z *placement.Size, waste float64) price {
	startup := p.timing.Restore
	if p.gang.shape.loadMatters {
		startup = p.timing.StartupOn(&z.Request)
	}
	return p.total(z, startup, p.gang.shortestAt(z), waste)
}

func (p *pricing) total(z *placement.Size, toFirstStep, run time.Duration, waste float64) price {
	firstStep, gpuTime := p.timing.Now.Add(toFirstStep), float64(z.GPUs())*run.Seconds()+waste
	return price{
		misses:  p.gang.misses(firstStep, firstStep.Add(run)),
		seconds: (toFirstStep + run).Seconds() + p.wastePrice*gpuTime/float64(p.gang.Spec.GPUs),
	}
}

// extraLevels counts the topology levels that a placement spans beyond the preferred one.
func extraLevels(z *placement.Size, holds []reservation.Hold) int {
	level, first := z.Narrowest, holds[0].Timeline.Node
	for _, h := range holds[1:] {
		for level >= 0 && h.Timeline.Node.Domain(level) != first.Domain(level) {
			level--
		}
	}
	return z.Narrowest - level
}

// contention describes the demand for GPUs that cannot be met now.
type contention struct {
	capacity int
	// backlog[rank] is the GPUs that a tier and those above it request beyond the free ones.
	backlog []int
}

// demand is the GPUs that a line requests, as far as the quotas allow. The lines of a tier share
// grants, because several may count against one organization's quota.
func (l *line) demand(grants *fairshare.Grants) int {
	gpus := l.gpus
	if t := l.tenant; t.MaxGPUs > 0 {
		gpus = max(0, min(gpus, t.MaxGPUs-t.Running))
	}
	return grants.Take(l.tenant.Parent(), gpus)
}

func measureContention(e *Engine) *contention {
	c := &contention{capacity: e.capacity(), backlog: make([]int, len(e.tiers))}
	excess := -e.cluster.GPUs(cluster.Free)
	for _, t := range e.tiers {
		demand, grants := 0, fairshare.Grants{}
		for _, l := range t.lines {
			demand += l.demand(&grants)
		}
		for _, class := range t.classes {
			if e.cache.stuck(class.shape) {
				demand -= class.gpus
			}
		}
		excess += max(0, demand)
		c.backlog[t.rank] = max(0, excess)
	}
	return c
}

func (c *contention) contended() bool { return c.backlog[len(c.backlog)-1] > 0 }

// wastePrice is zero while every gang fits. It rises with the backlog of other gangs in a
// gang's tier and those above, because wasted GPU time delays all of them.
func (c *contention) wastePrice(w *pending) float64 {
	if !c.contended() {
		return 0
	}
	backlog := float64(max(0, c.backlog[w.tier.rank]-w.Spec.GPUs)) / float64(max(1, c.capacity))
	return min(tuning.wasteBase+tuning.wastePerBacklog*backlog, tuning.wasteMax)
}
