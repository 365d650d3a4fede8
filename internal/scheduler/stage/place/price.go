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
	BaseGPUTimePrice       = 0.3
	gpuTimePricePerBacklog = 8
	maxGPUTimePrice        = 32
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
	missedTargets int
	seconds       float64
}

func (p price) less(o price) bool {
	return p.missedTargets < o.missedTargets || p.missedTargets == o.missedTargets && p.seconds < o.seconds
}

// pricing prices the options of one gang.
type pricing struct {
	Gang          *state.Pending
	Timing        placement.Timing
	evictionRules *EvictionRules
	// gpuTimePrice is the price, in seconds of delay, of occupying the gang's preferred number of GPUs for a second.
	gpuTimePrice float64
}

func newPricing(e *state.Engine, pending *state.Pending, rules *EvictionRules) pricing {
	p := pricing{Gang: pending, Timing: pending.Timing(e.Now), evictionRules: rules}
	if pending.Shape.LoadMatters || len(pending.Sizes) > 1 {
		p.gpuTimePrice = CurrentContention(e).gpuTimePrice(pending)
	}
	return p
}

// priceOf returns the price of an option. Model loads and evictions count only if the time to load the gang's model is
// significant (Shape.LoadMatters). A wide placement costs extra only if warm lanes or the nodes that have the gang's
// checkpoint (Gang.Home) could draw the gang to one.
func (p *pricing) priceOf(o *Option) price {
	size := &o.Target.Size
	startup := p.Gang.Startup(o.Holds, p.Timing.Now.Add(o.Delay))
	run := p.Timing.RunTime(*size, o.Target.GPU)
	waste := o.VictimLoss
	if p.Gang.Shape.LoadMatters || len(p.Gang.Home) > 0 {
		run += time.Duration(float64(run) * spanSlowdown * float64(extraLevels(size, o.Holds)))
	}
	if p.Gang.Shape.LoadMatters {
		switch {
		case o.Action == Preempt:
			waste += float64(size.GPUs()) * startup.Seconds()
		case p.paysForEvictions():
			waste += p.evictionRules.evictionCost(o.Holds)
		}
	}
	return p.total(size, o.Delay+startup, run, waste)
}

// paysForEvictions reports whether the price includes the cost of evicting other models. A gang that may evict any
// lane does not pay that cost, so that it gets the option with the least delay.
func (p *pricing) paysForEvictions() bool {
	return p.Gang.Shape.LoadMatters && p.evictionRules.access != allLanes
}

// lowerBound returns a lower bound on the price of the options at a size. It assumes the startup time of the lanes to
// which the size is restricted. Warmer lanes can be cheaper, but the caller has already offered those.
func (p *pricing) lowerBound(size *placement.Size, waste float64) price {
	startup := p.Timing.Restore
	if p.Gang.Shape.LoadMatters {
		startup = p.Timing.StartupOn(&size.Request)
	}
	return p.total(size, startup, p.Gang.MinRunTimeAt(size), waste)
}

// total combines the parts of a price. waste is in GPU-seconds.
func (p *pricing) total(size *placement.Size, toFirstStep, run time.Duration, waste float64) price {
	firstStep := p.Timing.Now.Add(toFirstStep)
	gpuTime := float64(size.GPUs())*run.Seconds() + waste
	gpuTimeCost := p.gpuTimePrice * gpuTime / float64(p.Gang.Spec.GPUs)
	return price{
		missedTargets: p.Gang.MissedTargets(firstStep, firstStep.Add(run)),
		seconds:       (toFirstStep + run).Seconds() + gpuTimeCost,
	}
}

// extraLevels counts the topology levels that a placement spans beyond the preferred one.
func extraLevels(size *placement.Size, holds []reservation.Hold) int {
	level := size.Narrowest
	first := holds[0].Timeline.Node
	for _, h := range holds[1:] {
		for level >= 0 && h.Timeline.Node.Domain(level) != first.Domain(level) {
			level--
		}
	}
	return size.Narrowest - level
}
