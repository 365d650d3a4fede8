package order

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// maxPasses limits the passes over the queue in one decision.
const maxPasses = 16

// Pass is one run of the stages over the queue. Reservations last for one pass.
type Pass struct {
	Engine *state.Engine
	Order  *Ordering
	Fronts []front // indexed by Tier.Index
	// Actions counts the starts, preemptions and resizes.
	Actions int
	// LeftWaiting is set once the pass has left a gang waiting. Repeat is set if a later action may have changed such
	// a gang's options, so that another pass is needed.
	LeftWaiting, Repeat bool
	// Last is set if no pass may follow.
	Last bool
	// Searched records the classes that have had a victim search or a warm-up search since the last action.
	// Backfilling gangs get only one such search for each class.
	Searched map[SearchKey]bool
	// Obstacles holds the wait reason of each gang that is blocked at the front. A zero value means that its class's
	// reason applies.
	Obstacles map[*state.Pending]state.Obstacle
	// Lender is the last gang that was evaluated early because it had lent its GPUs. It may reserve GPUs, like a gang
	// at the front.
	Lender *state.Pending
	// WindowHeads lists the first gang that each active tenant window admits but cannot start. These gangs may reserve
	// GPUs, like a gang at the front.
	WindowHeads []*state.Pending
	// BlocksAll is the first blocked gang under Policy.NoBackfill. No gang behind it may start.
	BlocksAll *state.Pending
}

// SearchKey identifies gangs with the same possible victims. Tenant is set only for gangs that reclaim a guarantee.
type SearchKey struct {
	Class  *state.ShapeClass
	Tenant *fairshare.Account
}

// NewPass drops the reservations of the last pass, and begins another. The first has the number 1.
func NewPass(e *state.Engine, number int) *Pass {
	e.ResetCalendar()
	admit.UpdateQuotaHolds(e)
	return &Pass{
		Engine: e, Last: number == maxPasses, Order: NewRunnableOrdering(e),
		Fronts:   make([]front, len(e.Tiers)),
		Searched: make(map[SearchKey]bool), Obstacles: make(map[*state.Pending]state.Obstacle),
	}
}

// BlockedAtFront reports whether this pass has evaluated all of a gang's options at the front of its tier, and left it blocked.
func (p *Pass) BlockedAtFront(pending *state.Pending) bool {
	_, blocked := p.Obstacles[pending]
	return blocked
}

// RecordAction updates the pass after a start, a preemption or a resize.
func (p *Pass) RecordAction() {
	p.Actions++
	holdsChanged := admit.UpdateQuotaHolds(p.Engine)
	p.Repeat = holdsChanged || p.Repeat || p.LeftWaiting || slices.ContainsFunc(p.Engine.Tiers, p.Order.BelowEntitlement)
	clear(p.Searched)
	clear(p.Order.urgent)
}

// Commit adds a plan and reserves its GPUs. pending is the plan's owner, or nil if the owner is running.
func (p *Pass) Commit(plan *state.Plan, pending *state.Pending) {
	p.Engine.Plans.Add(plan)
	p.Engine.Calendar.Add(plan.Reservation(pending))
	p.Engine.Cache.Invalidate(state.UntilReservation)
	p.RecordAction()
}
