package preempt

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/stage/reserve"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// ChooseAtQuota returns the option of a gang that can start only if it preempts within its quotas, or nil.
func ChooseAtQuota(c *place.Chooser) *place.Option {
	c.MustStart = true
	c.Gang.Draining = false
	c.EachSize((c.Front || c.Phase == state.ByGuarantee) && allowedToPreempt(c), place.Anywhere, func(size placement.Size) { OfferPreemption(c, size) })
	if c.Best == nil && c.Front && !c.Engine.Config.Policy.NoBackfill && !c.Engine.Shapes.FitsFree(c.Sizes) {
		reserve.OfferColdWait(c, nil)
		if c.Best != nil && !freesQuotaIn(c, c.Best.Delay) {
			c.Best = nil
		}
		Review(c)
	}
	return c.Best
}

// freesQuotaIn reports whether the gang could get within its quotas by preemption after waiting for d.
func freesQuotaIn(c *place.Chooser, d time.Duration) bool {
	s := newSearch(c, c.Sizes[len(c.Sizes)-1], protect.ByLoan)
	s.maxDelay = d + contract.MaxWait
	for a := c.Gang.Tenant; a != nil; a = a.Parent() {
		if _, missing := s.addAccountVictims(nil, a, admit.QuotaExcess(c.Gang, a, c.Gang.FewestGPUs())); missing > 0 {
			return false
		}
	}
	return true
}
