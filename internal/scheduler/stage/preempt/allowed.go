package preempt

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// MaySearch reports whether the gang may search for victims now. For a backfilling gang it also records the search in
// Pass.Searched.
func MaySearch(c *place.Chooser) bool {
	pending := c.Gang
	e := c.Engine
	key := searchKey(c)
	if len(pending.Tier.Preempts) == 0 && key.Tenant == nil && !mayClearWindow(c, protect.AsOwner) || !allowedToPreempt(c) {
		return false
	}
	if c.Front {
		return true
	}
	first := !c.Searched[key]
	c.Searched[key] = true
	return first && (c.Phase != state.ByShare || ClassMayPreempt(e, key.Class))
}

// AllowSearch lets the next gang of a class search for victims, because this gang has declined the option that it found.
func AllowSearch(c *place.Chooser) { delete(c.Searched, searchKey(c)) }

func searchKey(c *place.Chooser) order.SearchKey {
	key := order.SearchKey{Class: c.Gang.Subqueue.Class}
	if reclaims(c, contract.FewestGPUs(c.Gang.Spec)) {
		key.Tenant = c.Gang.Tenant
	}
	return key
}

func allowedToPreempt(c *place.Chooser) bool {
	e := c.Engine
	if e.Cluster.ExpectsIdleGPUs(c.Gang.Spec.GPU) {
		return false // A node that has not reported yet may bring idle GPUs within seconds.
	}
	return !e.Config.Policy.NoPreemption && !e.Now.Before(e.Plans.NextPreemption(e.Config.PlansPerMinute)) && !declinesDisfavored(c) &&
		!e.Now.Before(c.Gang.Displaced.PreemptsFrom) && (!admit.OverQuota(c.Gang) || admit.MayPreemptForQuota(e, c.Gang))
}

// reclaims reports whether the gang may reclaim gpus guaranteed GPUs from the tenants that borrow them.
func reclaims(c *place.Chooser, gpus int) bool {
	return c.Phase != state.ByShare && c.Order.WithinGuarantee(c.Gang, gpus)
}

// declinesDisfavored reports whether the gang would fit on nodes that it both avoids and disfavors.
func declinesDisfavored(c *place.Chooser) bool {
	pending := c.Gang
	disfavored := func(id string) bool { return slices.Contains(pending.Disfavor, id) }
	return slices.ContainsFunc(pending.Avoid, disfavored) && slices.ContainsFunc(pending.Sizes, func(size placement.Size) bool {
		size.Avoid = slices.DeleteFunc(slices.Clone(pending.Avoid), disfavored)
		return c.Engine.Shapes.Fits(&size)
	})
}
