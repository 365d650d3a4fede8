package place

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/state"
)

const (
	// These constants convert GPU time into seconds of delay, so that options can be compared. One second of the
	// gang's GPUs costs BaseGPUTimePrice seconds of delay. The price rises with the backlog: by
	// gpuTimePricePerBacklog if the queued gangs request as many GPUs as the cluster has. It never exceeds
	// maxGPUTimePrice.
	//
	// A lone gang on a busy cluster therefore gets the option that ends soonest. A gang in a deep backlog gets the
	// option that uses the least GPU time.
	WasteBase       = 0.3
	wastePerBacklog = 8
	wasteMax        = 32
	// spanSlowdown is the assumed slowdown for each topology level that a placement spans beyond the preferred one.
	// Its cost grows with the run time, while the time saved by warm lanes or a local checkpoint is fixed. Short
	// gangs therefore accept a wider placement to get those savings, and long gangs do not.
	spanSlowdown = 0.02
)

// price is what an option costs. Two prices are compared by missedTargets, and by seconds only if those are equal.
//
// missedTargets counts how many of its deadline and target_wait the gang would miss. seconds is the time until the
// gang ends, plus the price of the GPU time that it uses or wastes.
type price struct {
	misses  int
	seconds float64
}

func (p price) below(o price) bool {
	return p.misses < o.misses || p.misses == o.misses && p.seconds < o.seconds
}

// pricing prices the options of one gang.
type pricing struct {
	Gang   *state.Pending
	Timing placement.Timing
	claim  *LaneClaim
	// gpuTimePrice is the price, in seconds of delay, of occupying the gang's preferred number of GPUs for a second.
	wastePrice float64
}

func newPricing(e *state.Engine, w *state.Pending, claim *LaneClaim) pricing {
	p := pricing{Gang: w, Timing: w.Timing(e.Now), claim: claim}
	if w.Shape.LoadMatters || len(w.Sizes) > 1 {
		p.wastePrice = CurrentContention(e).wastePrice(w)
	}
	return p
}

func (p *pricing) priceOf(o *Option) price {
	z := &o.Target.Size
	startup := p.Gang.Startup(o.Holds, p.Timing.Now.Add(o.Delay))
	run := p.Timing.RunTime(*z, o.Target.GPU)
	waste := o.Loss
	if p.Gang.Shape.LoadMatters || len(p.Gang.Home) > 0 {
		run += time.Duration(float64(run) * spanSlowdown * float64(extraLevels(z, o.Holds)))
	}
	if p.Gang.Shape.LoadMatters {
		switch {
		case o.Action == Preempt:
			waste += float64(z.GPUs()) * startup.Seconds()
		case p.paysForEvictions():
			waste += p.claim.evictionCost(o.Holds)
		}
	}
	return p.total(z, o.Delay+startup, run, waste)
}

// paysForEvictions reports whether the price includes the cost of evicting other models. A gang that may evict any
// lane does not pay that cost, so that it gets the option with the least delay.
func (p *pricing) paysForEvictions() bool {
	return p.Gang.Shape.LoadMatters && p.claim.access != allLanes
}

// lowerBound returns a lower bound on the price of the options at a size. It assumes the startup time of the lanes to
// which the size is restricted. Warmer lanes can be cheaper, but the caller has already offered those.
func (p *pricing) floor(z *placement.Size, waste float64) price {
	startup := p.Timing.Restore
	if p.Gang.Shape.LoadMatters {
		startup = p.Timing.StartupOn(&z.Request)
	}
	return p.total(z, startup, p.Gang.ShortestAt(z), waste)
}

func (p *pricing) total(z *placement.Size, toFirstStep, run time.Duration, waste float64) price {
	firstStep := p.Timing.Now.Add(toFirstStep)
	gpuTime := float64(z.GPUs())*run.Seconds() + waste
	return price{
		misses:  p.Gang.Misses(firstStep, firstStep.Add(run)),
		seconds: (toFirstStep + run).Seconds() + p.wastePrice*gpuTime/float64(p.Gang.Spec.GPUs),
	}
}

// extraLevels counts the topology levels that a placement spans beyond the preferred one.
func extraLevels(z *placement.Size, holds []reservation.Hold) int {
	level := z.Narrowest
	first := holds[0].Timeline.Node
	for _, h := range holds[1:] {
		for level >= 0 && h.Timeline.Node.Domain(level) != first.Domain(level) {
			level--
		}
	}
	return z.Narrowest - level
}
