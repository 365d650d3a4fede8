package coordinator

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/warmups"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// lane is a lane with what was observed of it.
type lane struct {
	rec gang.Lane
	// capabilities are those of its keeper, once that has connected.
	capabilities gang.Capabilities
	// ports are those of its gang, by label, once its keeper has connected.
	ports map[string]uint32
	// unresponsive is nil while NVML answers for all its GPUs.
	unresponsive *unresponsiveGPU
	prefetch     prefetchState
	parking      laneParking
	storeWait    storeWait
	// refused is the run that it refused last, until its runner has shown that it still serves.
	refused Run
	// since is when its gang had it, whatever the clock was set to meanwhile; zero
	// where that was in an earlier term.
	since time.Time
	// unsavedMillis is the measured GPU time since its utilization was last written for its own sake.
	unsavedMillis int64
	// inherited is true if an earlier term opened it.
	inherited bool
	// unlisted is true if Nomad has not shown its job in this term.
	unlisted bool

	reached   part
	purge     purge
	conn      keeperConn
	health    laneHealth
	placed    string // the allocation that Nomad made, once it told of it
	terminal  bool   // Nomad calls that ended
	tenure    tenure
	port      int
	rshTicket string // like port, from the acceptance of member 0; never stored
	address   string
	// openedAt is when its jobs came into being, as far as is known: an older
	// list need not have them.
	openedAt time.Time
	// startedAt is when its node began to start it; zero while it waits for Nomad.
	startedAt time.Time
	// leaseEnd is when its keeper has stopped the run by itself, or zero if it does not; freeBy bounds the wait
	// for Nomad to count a closed lane's GPUs as free; purgeAt is when to call
	// for a purge again.
	leaseEnd, freeBy, purgeAt time.Time
	// closeBy ends the wait for the lane to close, once it was told to and is heard.
	closeBy   time.Time
	preempted bool // by Nomad, which was told of
	ended     Run  // what its keeper had run last when it came, if it was idle then
	order     runOrder
	why       string        // the reason of orderYield
	deaf      bool          // its ranks did not end the run when they were told to
	killGrace time.Duration // between SIGTERM and SIGKILL when its run is stopped
	// idleUntil is when it closes if no gang has had it by then.
	idleUntil time.Time
	load      loadTimer
	// clocks are why those of its GPUs are held down, by UUID.
	clocks map[string][]string
	// blocks are lanes that wait to be opened until this one is gone from Nomad;
	// behind counts those that this one waits for.
	blocks []*lane
	behind int
	paced  bool // it is in the pacer's queue
	// blockedSince: Nomad has no room for it, as blockedWhy says.
	blockedSince time.Time
	blockedWhy   string
	mismatch     bool // as in LaneBlocked
	variable     variableWait
}

// part is how far a lane has come with its member. Only a model switch sets it back.
type part int

const (
	partDispatched part = iota + 1 // Nomad has its jobs
	partAllocated                  // and has placed them
	partAdmitted                   // its keeper was let in
	partReady                      // its ranks are up
	partAccepted                   // and have the order to run
	partDone                       // its run ended well
)

// purge is how far the purge of a lane's jobs has come.
type purge int

const (
	purgeNone purge = iota
	purgeUnderWay
	purgeDone
)

// tenure is how much of a lane is left; it never goes back.
type tenure int

const (
	tenureHolding tenure = iota // it holds its GPUs
	tenureFreed                 // the engine has the GPUs back
	tenureDeleted               // its jobs and its record are gone too
)

func (l *lane) freed() bool { return l.tenure != tenureHolding }

// runOrder is the last order that a lane was given for its member.
type runOrder int

const (
	orderNone  runOrder = iota
	orderRun            // start the run
	orderYield          // end the run and stay open
)

func (l *lane) yielding() bool { return l.order == orderYield }

// laneRun names the attempt that has the lane; none has an idle one.
func (l *lane) laneRun() Run { return Run{l.rec.Gang, l.rec.Attempt} }

// keeper is the one that was admitted.
func (l *lane) keeper() Keeper { return Keeper{l.rec.ID, l.rec.Allocation} }

func (l *lane) place() scheduler.Seat {
	return scheduler.Seat{ID: l.rec.Gang, Attempt: l.rec.Attempt, Member: l.rec.Member}
}

// moveTo is move for lanes.
func (p *lanePool) moveTo(l *lane, to gang.LaneState) bool {
	if l.rec.State == to {
		return true
	}
	next, err := l.rec.State.Next(to)
	if err != nil {
		p.act(Fault{fmt.Errorf("change state of lane %s of gang %s: %w", l.rec.ID, l.rec.Gang, err)})
		return false
	}
	l.rec.State = next
	return true
}

// A lane outlives its gang: its runner stays up with its weights loaded, and the next
// gang that needs such a member has it at once, without Nomad. To the engine the GPUs
// of an idle lane are free, and warm.

// fitting is the idle lane that is what a member of a gang needs; nil where there is
// none.
func (p *lanePool) fitting(g *entry, m gang.Member) *lane {
	uuids := p.engine.uuids(m)
	if len(uuids) == 0 {
		return nil
	}
	l := p.holder(uuids[0])
	version := p.gangs.templateVersion(g.rec.Template)
	switch {
	case l == nil || l.rec.Gang != "" || l.rec.State != gang.LaneIdle || !l.connected() || l.doomed():
	case !slices.Equal(l.rec.UUIDs, uuids) || l.rec.Node != m.Node:
	case l.rec.Template != g.rec.Template || version == 0 || l.rec.TemplateVersion != version:
	case (l.rec.Model != g.spec.Model || l.rec.Pins != g.spec.Pins.Key()) && !l.canSwitchFor(g):
	case l.rec.RunAs != g.spec.RunAs || g.spec.Reuse == gang.ReuseNever || len(l.lacks(g)) > 0 || g.shuns(l):
	case l.rec.Reuse == gang.ReuseTenant && l.rec.Tenant != g.rec.Tenant:
	case l.rec.Reuse != gang.ReuseTenant && g.spec.Reuse == gang.ReuseTenant: // it may have served others
	default:
		return l
	}
	return nil
}

// take gives an idle lane to a member of a gang.
func (p *lanePool) take(l *lane, g *entry, member int) {
	l.seat(g, member, p.now, p.lostAfter(g))
	p.price(l)
	l.rec.Fence, l.rec.Why = p.cfg.Fence, ""
	l.reached, l.port, l.rshTicket, l.order = partReady, 0, "", orderNone
	p.touch(l)
}

// seat notes whose lane it is from now on, and who pays for it.
func (l *lane) seat(g *entry, member int, now time.Time, lostAfter time.Duration) {
	r := &l.rec
	r.Gang, r.Attempt, r.Member = g.rec.ID, g.rec.Attempt, member
	r.Tenant, r.Model = g.rec.Tenant, g.spec.Model
	if r.Reuse != gang.ReuseTenant { // a private lane stays private
		r.Reuse = g.spec.Reuse
	}
	r.Pins, r.LostAfterMillis = g.spec.Pins.Key(), lostAfter.Milliseconds()
	r.Held, r.Charged = gang.Millis(now), false
	l.since = now.Add(-time.Duration(now.Nanosecond()) % time.Millisecond) // as is written
	r.Utilization, l.unsavedMillis = gang.Utilization{}, 0
	l.deaf, l.prefetch = false, prefetchNone
	l.storeWait = storeWait{}
}

// openWhenFree opens a lane once Nomad has the GPUs back that others hold of it: idle
// ones in the way are closed.
func (c *Core) openWhenFree(l *lane) {
	for _, u := range l.rec.UUIDs {
		for _, o := range c.lanes.holdersOf(u) {
			if o == l || slices.Contains(o.blocks, l) {
				continue
			}
			o.blocks = append(o.blocks, l)
			l.behind++
			c.closeIdle(o, "GPUs are needed for another gang")
		}
	}
	if l.behind == 0 {
		c.lanes.requestOpen(l)
	}
}

// makeRoom closes the idle lanes of a node on which Nomad finds no room for another:
// they hold CPU and memory there that the engine takes for free.
func (c *Core) makeRoom(l *lane) {
	for _, o := range c.lanes.all() {
		if o.rec.Node == l.rec.Node {
			c.closeIdle(o, "CPU and memory are needed for another gang")
		}
	}
}

// unblock opens the lanes that waited for one to be gone from Nomad.
func (p *lanePool) unblock(l *lane) {
	for _, next := range l.blocks {
		if next.behind--; next.behind == 0 && next.rec.State == gang.LaneOpening {
			p.requestOpen(next)
		}
	}
	l.blocks = nil
}

// keeps reports whether a lane can be had by another gang when its own leaves it.
func (p *lanePool) keeps(l *lane) bool {
	if p.cfg.LaneIdle == 0 || !l.connected() || l.doomed() || l.rec.Reuse == gang.ReuseNever {
		return false
	}
	if l.rec.State != gang.LaneIdle && l.rec.State != gang.LaneBusy {
		return false
	}
	return p.outdated(l) == ""
}

// outdated says why nobody should have an idle lane any more; it is empty where there
// is no such reason.
func (p *lanePool) outdated(l *lane) string {
	if p.gangs.templateVersion(l.rec.Template) > l.rec.TemplateVersion {
		return "template changed"
	}
	return warmups.Unusable(p.engine.Cluster().Node(l.rec.Node), l.rec.GPUs)
}

// closeIdle ends a lane that no gang has.
func (c *Core) closeIdle(l *lane, why string) {
	if l.rec.Gang == "" && l.rec.State == gang.LaneIdle {
		c.lanes.cool(l)
		c.endLane(l, why)
	}
}

// idleDeadline closes an idle lane that no gang had for long, or will not do for
// any.
func (c *Core) idleDeadline(l *lane) {
	if !c.deciding() {
		return // its node may not have spoken yet
	}
	if why := c.warmups.closeReason(l); why != "" {
		c.closeIdle(l, why)
	}
}

// cool tells the engine that the weights of a lane are gone.
func (p *lanePool) cool(l *lane) { p.heat(l, "") }

func (p *lanePool) heat(l *lane, model string) {
	if !p.newestHolder(l) {
		return
	}
	warm := scheduler.Warm{Place: l.site(), Model: model}
	if err := p.engine.tell(warm); err != nil && !errors.Is(err, scheduler.ErrUnknown) {
		p.fault("report warm state of lane %s to scheduler: %w", l.rec.ID, err)
	}
	if model != "" {
		p.reportParked(l)
	}
}
