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
func (c *Chooser) OfferStart(z placement.Size) {
	e := c.Engine
	if !e.Shapes.Fits(&z) {
		return
	}
	if z.Warm == "" && c.Best != nil && c.paysForEvictions() && !c.improves(c.floor(&z, c.Lanes.leastEvictionCost(&z))) {
		return
	}
	best := c.fit(z)
	if best == nil {
		return
	}
	offer := func(f *placement.Result) {
		c.Offer(&Option{Action: StartNow, Target: f, Holds: e.Calendar.HoldsOf(f.Members)})
	}
	if !c.Lanes.evicts(e.Calendar.HoldsOf(best.Members)) {
		offer(c.besideVacantLanes(z, best))
		return
	}
	c.Declined = true
	var found []*placement.Result
	c.Lanes.reveal(&z, func() (done bool) {
		f := c.fit(z)
		done = f != nil && c.asGood(f, best)
		if done || f != nil && c.Gang.Shape.LoadMatters {
			found = append(found, f)
		}
		return done
	})
	for _, f := range found {
		offer(f)
	}
}

// avoidEmptyLanes tries to keep the idle lanes that have no weights loaded open. If a placement would close such
// lanes, it moves the gang to other GPUs of the same nodes. It does not try other nodes, because those lanes are not
// worth fragmenting a node for.
func (c *Chooser) besideVacantLanes(z placement.Size, f *placement.Result) *placement.Result {
	nodes := c.Engine.Cluster
	closes := false
	mark := nodes.Mark()
	for _, h := range c.Engine.Calendar.HoldsOf(f.Members) {
		n := h.Timeline.Node
		for _, s := range n.Loaded() {
			if !gang.KeepsWeights(s.Model) && n.Free().Has(s.GPUs) && s.Pool() != c.Gang.Shape.Pool(&z) {
				closes = closes || s.GPUs&h.GPUs != 0
				nodes.Allocate(n, s.GPUs, gang.Need{})
			}
		}
	}
	var other *placement.Result
	if closes {
		other = c.fit(z)
	}
	nodes.Rollback(mark)
	sameNode := func(a, b gang.Member) bool { return a.Node == b.Node }
	if other == nil || !slices.EqualFunc(other.Members, f.Members, sameNode) || !c.asGood(other, f) || c.Lanes.evicts(c.Engine.Calendar.HoldsOf(other.Members)) {
		return f
	}
	return other
}

// asGood reports whether a placement spans no more topology levels than another, and ends no later.
func (c *Chooser) asGood(f, other *placement.Result) bool {
	placer := c.Engine.Placer
	return f.End <= other.End && placer.LevelOf(f.Members) >= placer.LevelOf(other.Members)
}

// fit places the gang on free GPUs where it delays no reservation and overlaps no maintenance window. It returns nil
// if there are none.
func (c *Chooser) fit(z placement.Size) *placement.Result {
	f, in := c.fitWith(c.Timing, z)
	c.Obstacle = cmp.Or(c.Obstacle, in)
	return f
}

// fitWith is fit with an explicit timing. It also returns the obstacle to the best placement, if there is one.
func (c *Chooser) fitWith(t placement.Timing, z placement.Size) (*placement.Result, state.Obstacle) {
	e := c.Engine
	f := e.Placer.Place(t, z)
	if f == nil {
		return nil, state.Obstacle{}
	}
	in := e.ObstacleTo(f)
	if in.Code == "" {
		return f, in
	}
	mark := e.Cluster.Mark()
	e.Fence(f.End)
	f = e.Placer.Place(t, z)
	e.Cluster.Rollback(mark)
	if f == nil || e.ObstacleTo(f).Code != "" {
		return nil, in
	}
	return f, in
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
	var f *placement.Result
	c.Lanes.reveal(&c.Sizes[0], func() bool {
		f = c.fit(c.Sizes[0])
		return f != nil
	})
	if f != nil {
		c.Best = &Option{Action: StartNow, Target: f}
	}
}
