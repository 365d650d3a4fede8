package preempt

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// OfferWindowPreemption offers to stop some of the intruders, which are other tenants' runs on the nodes that a window
// reserves for the gang. Neither the rate limit nor a recent displacement delays this preemption.
func OfferWindowPreemption(c *place.Chooser, size placement.Size, intruders []*state.Run) {
	e := c.Engine
	if e.Config.Policy.NoPreemption || e.Cluster.ExpectsIdleGPUs(c.Gang.Spec.GPU) {
		return
	}
	s := newSearch(c, size, protect.ByWindow)
	var candidates []preemption.Candidate
	for _, r := range intruders {
		candidates = s.appendCandidate(candidates, r)
	}
	if !s.mayFree(candidates) {
		return
	}
	slices.SortFunc(candidates, preemption.Candidate.Compare)
	domains := func(model string) []*cluster.Domain { return e.Shapes.UsableDomains(&s.size, model) }
	if o := s.optionFor(s.search(candidates, domains)); o != nil {
		c.Offer(o)
	}
}

// mayClearWindow reports whether a search may stop the intruders on the gang's reserved nodes. A search that includes
// other nodes examines every run. It is therefore limited to the gangs at the front that cannot do without those
// nodes, or that get a review.
func mayClearWindow(c *place.Chooser, upTo protect.Ground) bool {
	if c.Phase == state.ByWindow {
		return true
	}
	reserved := c.Engine.ReservedNodes(c.Access.Tenant)
	return c.Front && reserved > 0 && (c.Gang.Sizes[0].Members > reserved || upTo >= protect.ByMove)
}

func (s *victimSearch) intrudes(r *state.Run) bool {
	return s.claim.InWindow && protect.Intrudes(s.Engine, r, s.Access.Tenant)
}

// takesReservedNode reports whether a placement uses a node on which a run intrudes. A window gives no right to the
// run's other nodes alone.
func (s *victimSearch) takesReservedNode(r *state.Run, holds []reservation.Hold) bool {
	return slices.ContainsFunc(r.Seats, func(seat *state.Seat) bool {
		onNode := func(h reservation.Hold) bool { return h.Timeline.Node == seat.Node }
		return seat != nil && protect.Entitles(s.Engine, seat.Node, s.Gang.Spec.Tenant, r.Spec.Tenant) && slices.ContainsFunc(holds, onNode)
	})
}

// accessAgainst returns the gang's access in a search among candidates. A gang may stop an admitted run that also has
// unreserved nodes, but must not borrow that run's reserved nodes: the run would take them back at once.
func (s *victimSearch) accessAgainst(candidates []preemption.Candidate) reservation.Access {
	holdsReservedNode := func(c preemption.Candidate) bool {
		r := c.Run.(*state.Run)
		return slices.ContainsFunc(r.Seats, func(seat *state.Seat) bool {
			return seat != nil && protect.Entitles(s.Engine, seat.Node, r.Spec.Tenant, s.Gang.Spec.Tenant)
		})
	}
	if s.Access.Borrows && slices.ContainsFunc(candidates, holdsReservedNode) {
		return s.Access.Settled()
	}
	return s.Access
}
