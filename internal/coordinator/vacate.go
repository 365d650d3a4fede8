package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// promptYield is how long the ranks of a cancelled gang have to stop before they are killed. It leaves
// time to store the cancel and to kill them, within one second in all.
const promptYield = 700 * time.Millisecond

// teardown is how the ranks of a stopped attempt end.
type teardown int

const (
	teardownYield   teardown = iota // the gang is requeued: they may finish their step
	teardownRefused                 // a rank refused the request: the others may finish their step
	teardownPrompt                  // the gang ends: they have promptYield
	teardownKill                    // they are killed, and their lanes close
)

// tearDownAfter chooses the teardown after a runner's fatal error. Unless that is a refusal, other ranks
// may be about to fail in the same way, which their answer to a cancel would hide.
func (g *entry) tearDownAfter(e KeeperError) {
	if !e.Refusal {
		g.teardown = teardownKill
	} else if g.teardown == teardownYield {
		g.teardown = teardownRefused
	}
}

// hasten applies a cancel's time limit to a gang that is waiting for its ranks after a refusal.
func (c *Core) hasten(g *entry) {
	if g.teardown != teardownRefused {
		return
	}
	g.teardown = teardownPrompt
	for _, l := range g.lanes {
		if l.yielding() {
			c.vacate(g, l, l.why)
		}
	}
}

// kills reports whether a stopped gang's lane must close, whatever its ranks do.
func (g *entry) kills(l *lane) bool {
	return g.teardown == teardownKill || g.teardown != teardownYield && (g.mute || !l.capabilities.Has(gang.CapabilityPromptYield))
}

// vacate has a gang that stops leave one of its lanes, which stays where that can be.
func (c *Core) vacate(g *entry, l *lane, why string) {
	switch {
	case l.laneRun() != g.run(): // it has left
	case l.switching() && l.order == orderNone:
		c.vacated(l) // it runs nothing, and finishes its switch for the next gang
	case g.kills(l) || l.reached < partReady || l.waitsForStore() && !l.prefetching() || !c.lanes.keeps(l):
		c.endLane(l, why)
	case l.reached == partDone || l.order == orderNone:
		c.vacated(l)
	default:
		l.beginYield(c.now, why)
		c.act(l.yield(g))
	}
}

// yield is the order for a lane that is yielding. Its gang may be nil.
func (l *lane) yield(g *entry) YieldRun {
	order := YieldRun{To: l.keeper(), Run: l.laneRun(), Reason: l.why}
	if g != nil && g.teardown == teardownPrompt {
		order.Within = promptYield
	}
	return order
}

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
