package place

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// OfferStart offers starts on free GPUs. If the best placement evicts a model, it also looks for placements that
// evict less valuable models.
func (c *Chooser) OfferStart(size placement.Size) {
	e := c.Engine
	if !e.Shapes.Fits(&size) {
		return
	}
	if size.Warm == "" && c.Best != nil && c.paysForEvictions() && !c.improves(c.lowerBound(&size, c.Evictions.leastEvictionCost(&size))) {
		return
	}
	best := c.fit(size)
	if best == nil {
		return
	}
	offer := func(placed *placement.Result) {
		c.Offer(&Option{Action: StartNow, Target: placed, Holds: e.Calendar.HoldsOf(placed.Members)})
	}
	if !c.Evictions.evicts(e.Calendar.HoldsOf(best.Members)) {
		offer(c.avoidEmptyLanes(size, best))
		return
	}
	c.CouldStart = true
	var found []*placement.Result
	c.Evictions.revealByCost(&size, func() (done bool) {
		placed := c.fit(size)
		done = placed != nil && c.asGood(placed, best)
		if done || placed != nil && c.Gang.Shape.LoadMatters {
			found = append(found, placed)
		}
		return done
	})
	for _, placed := range found {
		offer(placed)
	}
}

// avoidEmptyLanes tries to keep the idle lanes that have no weights loaded open. If a placement would close such
// lanes, it moves the gang to other GPUs of the same nodes. It does not try other nodes, because those lanes are not
// worth fragmenting a node for.
func (c *Chooser) avoidEmptyLanes(size placement.Size, placed *placement.Result) *placement.Result {
	nodes := c.Engine.Cluster
	closes := false
	mark := nodes.Mark()
	for _, h := range c.Engine.Calendar.HoldsOf(placed.Members) {
		n := h.Timeline.Node
		for _, s := range n.Loaded() {
			if !gang.KeepsWeights(s.Model) && n.Free().Has(s.GPUs) && s.Pool() != c.Gang.Shape.Pool(&size) {
				closes = closes || s.GPUs&h.GPUs != 0
				nodes.Allocate(n, s.GPUs, gang.Need{})
			}
		}
	}
	var other *placement.Result
	if closes {
		other = c.fit(size)
	}
	nodes.Rollback(mark)
	sameNode := func(a, b gang.Member) bool { return a.Node == b.Node }
	if other == nil || !slices.EqualFunc(other.Members, placed.Members, sameNode) || !c.asGood(other, placed) || c.Evictions.evicts(c.Engine.Calendar.HoldsOf(other.Members)) {
		return placed
	}
	return other
}

// asGood reports whether a placement spans no more topology levels than another, and ends no later.
func (c *Chooser) asGood(placed, other *placement.Result) bool {
	placer := c.Engine.Placer
	return placed.End <= other.End && placer.LevelOf(placed.Members) >= placer.LevelOf(other.Members)
}

// fit places the gang on free GPUs where it delays no reservation and overlaps no maintenance window. It returns nil
// if there are none.
func (c *Chooser) fit(size placement.Size) *placement.Result {
	placed, obstacle := c.fitWith(c.Timing, size)
	c.Obstacle = cmp.Or(c.Obstacle, obstacle)
	return placed
}

// fitWith is fit with an explicit timing. It also returns the obstacle to the best placement, if there is one.
func (c *Chooser) fitWith(t placement.Timing, size placement.Size) (*placement.Result, state.Obstacle) {
	e := c.Engine
	t.Assumed = c.Timing.Assumed
	placed := e.Placer.Place(t, size)
	if placed == nil {
		return nil, state.Obstacle{}
	}
	obstacle := e.ObstacleTo(c.Access, t, placed)
	if obstacle.Code == "" {
		return placed, obstacle
	}
	mark := e.Cluster.Mark()
	e.Calendar.HideReserved(t.AssumedEnd(placed.End))
	e.Calendar.HideWindows(c.Access, e.SpanUntil(placed.End))
	placed = e.Placer.Place(t, size)
	e.Cluster.Rollback(mark)
	if placed == nil || e.ObstacleTo(c.Access, t, placed).Code != "" {
		return nil, obstacle
	}
	return placed, obstacle
}

// OfferWarmup offers a start on free GPUs outside the gang's own lanes. A warm-up only opens
// a lane: it neither preempts nor reserves.
func (c *Chooser) OfferWarmup() {
	e := c.Engine
	key := order.SearchKey{Class: c.Gang.Subqueue.Class}
	if c.Searched[key] || len(c.Sizes) == 0 || !e.Shapes.FitsFree(c.Sizes) {
		return
	}
	c.Searched[key] = true
	var placed *placement.Result
	c.Evictions.revealByCost(&c.Sizes[0], func() bool {
		placed = c.fit(c.Sizes[0])
		return placed != nil
	})
	if placed != nil {
		c.Best = &Option{Action: StartNow, Target: placed}
	}
}
