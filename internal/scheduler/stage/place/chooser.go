package place

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

const (
	// briefWait is the longest wait for warm lanes that does not justify a preemption.
	briefWait = time.Second
	// lightLoadShare is the fraction of the cluster that must be free for a gang to load its model on cold GPUs
	// rather than preempt a warm lane.
	lightLoadShare = 0.25
)

// Chooser collects and prices the options of one gang while a pass evaluates it. Best is the cheapest option offered
// so far. Front is set if the gang is among its tier's first few blocked gangs, which may reserve GPUs.
type Chooser struct {
	*order.Pass
	pricing
	Phase state.Phase
	Front bool
	// MustStart is set if the gang may wait only when it can neither start nor preempt.
	MustStart bool
	// DoubtsWait is set if no wait is trusted to be shorter than a load (see doubtsReservation).
	DoubtsWait bool
	Sizes      []placement.Size
	Evictions  EvictionRules
	Access     reservation.Access

	Best *Option
	// Obstacle is the first reservation or maintenance window that ruled out a start. CouldStart is set if the gang
	// could have started or preempted.
	Obstacle   state.Obstacle
	CouldStart bool
	// Satisfied is set once an option meets the gang's deadline and target_wait without a significant wait.
	Satisfied bool
	// Unchanged is set if the gang keeps its last reservation without pricing its other options.
	Unchanged bool
}

// NewChooser returns a chooser without options for a gang.
func NewChooser(p *order.Pass, pending *state.Pending, phase state.Phase) *Chooser {
	c := &Chooser{Pass: p, Phase: phase, Front: p.AtFront(pending.Tier, pending.Shape), Sizes: admit.AllowedSizes(pending)}
	// No size is within the quota, so the gang must preempt to free some of it.
	if len(c.Sizes) == 0 && !pending.Spec.Warmup {
		c.Sizes = pending.Sizes
	}
	c.Access = protect.AccessOf(p.Engine, pending)
	if pending == p.Lender || slices.Contains(p.WindowHeads, pending) {
		c.Front = p.Engine.Config.Policy.Reservations() > 0
	}
	if pending.IsOrgHead() {
		c.Front = p.Engine.Config.Policy.Reservations() > 0
		c.MustStart = !p.Engine.Now.Before(WarmWaitDeadline(pending))
	}
	c.Evictions = newEvictionRules(p.Engine, pending.Tier, pending.Shape, c.accessFor(pending))
	if c.Front {
		c.Evictions.timeAsHead = pending.TimeAsHead
	}
	c.pricing = newPricing(p.Engine, pending, &c.Evictions)
	c.Timing.Assumed = protect.BackfillRun(&p.Engine.Config, pending)
	c.DoubtsWait = c.doubtsReservation()
	return c
}

// Once a gang has been its tier's first blocked gang for maxLoadsAsHead times its load time, it may evict any lane.
const maxLoadsAsHead = 10

// accessFor returns which lanes of other models a gang may evict.
func (c *Chooser) accessFor(pending *state.Pending) evictionLevel {
	switch {
	case pending.Spec.Warmup:
		return warmupLanes
	case !pending.Shape.LoadMatters, c.Phase == state.ByGuarantee, c.Phase == state.ByFlood, c.Phase == state.ByWindow:
		return allLanes
	case !c.Front:
		return spareLanes
	case pending.TimeAsHead >= maxLoadsAsHead*pending.Shape.Load:
		return allLanes
	}
	return unheldLanes
}

// WarmWaitDeadline returns when an organization's first blocked gang stops waiting for warm lanes. The wait needs a
// limit, because the time at which the lanes become free is only an estimate.
func WarmWaitDeadline(pending *state.Pending) time.Time {
	return pending.OrgHeadSince.Add(maxLoadsAsHead * pending.Shape.Load)
}

// EachSize calls offer for each of the gang's sizes that might beat the best option. It first restricts the size to
// the lanes that from selects. It does nothing unless enabled is set.
func (c *Chooser) EachSize(enabled bool, from Source, offer func(placement.Size)) {
	for i := 0; enabled && i < len(c.Sizes); i++ {
		size, possible := from.Restrict(c.Engine.Cluster, c.Gang.Shape, c.Sizes[i])
		if possible && size.PerNode > 0 && size.Missing == "" && (c.Best == nil || c.improves(c.lowerBound(&size, 0))) {
			offer(size)
		}
	}
}

// improves reports whether a price beats the best option. If the best option is a wait, an equal price beats it too.
func (c *Chooser) improves(p price) bool {
	return p.less(c.Best.price) || p == c.Best.price && c.Best.Action == Wait
}

// Offer keeps an option if it is the cheapest so far.
func (c *Chooser) Offer(o *Option) {
	pending := c.Gang
	if o.Action == Wait && c.DoubtsWait {
		o.Delay = max(o.Delay, pending.Shape.Load)
	}
	o.price = c.priceOf(o)
	c.CouldStart = c.CouldStart || o.Action != Wait
	c.Satisfied = c.Satisfied || o.price.missedTargets == 0 && (o.Action != Wait || o.Delay+pending.LaneSetup(o.Holds, c.Engine.Now) <= briefWait)
	switch b := c.Best; {
	case b == nil, o.price.missedTargets < b.price.missedTargets:
		c.Best = o
	case b.Action == StartNow && o.Action != StartNow && (!pending.Shape.LoadMatters || pending.LaneSetup(b.Holds, c.Engine.Now) == 0):
		// A start that needs no model load is kept. Only a deadline or target_wait justifies preempting or waiting instead.
	case c.improves(o.price):
		c.Best = o
	}
}

// LightlyLoaded reports whether no gang competes for GPUs, and many are free.
func (c *Chooser) LightlyLoaded() bool {
	return c.gpuTimePrice == 0 && float64(c.Engine.Cluster.GPUs(cluster.Free)) >= lightLoadShare*float64(c.Engine.Capacity())
}

// Reason returns why a gang at the front of its tier waits. It returns the zero value if the reason is the same as
// for all gangs of its shape.
func (c *Chooser) Reason() state.Obstacle {
	e := c.Engine
	switch {
	case c.Unchanged:
		return c.Gang.Wait.Obstacle
	case c.Obstacle.Code != "" && (!c.CouldStart || c.Gang.Shape.LoadMatters && c.blockedOnWarm()):
		return c.Obstacle
	case c.Gang.Shape.LoadMatters && (c.CouldStart || e.Shapes.FitsFree(c.Sizes)):
		return state.Obstacle{Code: client.WaitWarmLane}
	}
	return state.Obstacle{}
}

// blockedOnWarm reports whether enough warm lanes are free, so that only reservations or windows keep the gang from them.
func (c *Chooser) blockedOnWarm() bool { return c.Engine.Shapes.FitsWarm(c.Gang.Shape) }

// ExplainWarmLane describes the wait code warm_lane.
func ExplainWarmLane(pending *state.Pending) string {
	return fmt.Sprintf("waiting for a warm lane of model %s, which saves %s of loading", pending.Shape.Model, RoundTenths(pending.Shape.Load))
}

// RoundTenths rounds a duration to tenths of a second, for messages.
func RoundTenths(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }
