package coordinator

import (
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// vacate has a gang that stops leave one of its lanes, which stays where that can be.
func (c *Core) vacate(g *entry, l *lane, why string) {
	switch {
	case l.laneRun() != g.run(): // it has left
	case g.kill || l.reached < partReady || l.waitsForStore() && !l.prefetching() || !c.lanes.keeps(l):
		c.endLane(l, why)
	case l.reached == partDone || l.order == orderNone:
		c.vacated(l)
	default:
		l.beginYield(c.now, why)
		c.act(l.yield())
	}
}

func (l *lane) yield() YieldRun { return YieldRun{l.keeper(), l.laneRun(), l.why} }

// vacated: no rank does anything for the lane's gang any more. The lane is idle, and its
// GPUs are free. A gang that is queued again is so in the same moment: it stands in its
// old place when they are given away, and may have its lanes back.
func (c *Core) vacated(l *lane) {
	if l.rec.Gang == "" {
		return
	}
	if !c.lanes.keeps(l) {
		l.order = min(l.order, orderRun) // no yield is pending any more
		c.endLane(l, "gang released the lane")
		return
	}
	c.lanes.moveTo(l, gang.LaneIdle)
	l.rec.Why = ""
	c.detach(l)
}

// detach charges a lane's gang, and separates the two.
func (c *Core) detach(l *lane) {
	c.lanes.charge(l)
	g, seat := c.gangs.ofRun(l.laneRun()), l.place()
	l.unseat(c.now.Add(c.cfg.LaneIdle))
	c.touch(l)
	if g != nil {
		c.settle(g)
	}
	if err := c.engine.tell(scheduler.Release{Seat: seat}); err != nil {
		c.fault("free the GPUs of lane %s: %w", l.rec.ID, err)
	}
	if g != nil && g.spec.LaneKey() != l.rec.LaneKey() {
		c.lanes.heat(l, l.rec.LaneKey()) // the engine assumes the gang's key
	}
}
