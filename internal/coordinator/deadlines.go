package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

// tick lets deadlines pass.
func (c *Core) tick() {
	c.stats.sample()
	c.lanes.expireDeleted()
	c.nodes.SweepHosts()
	c.checkNodes()
	c.queue.expireAvoidance()
	c.queue.endRests()
	c.runRequiredChecks()
	c.queue.probeDueTemplates()
	c.results.publishAgain()
	c.checkpoints.retryListings()
	c.checkpoints.dropLeft()
	c.checkpoints.expireRetained(c.nodes.ClockError)
	c.retention.archiveOld()
	c.retention.expire()
	c.nodes.ExpireBackoffs()
	c.strays.tick()
	c.nodes.ExpireFaults()
	c.nodes.ExpireWithheld()
	c.reconcileWarmups()
	c.deadlines()
	c.blockedJobs.yield(c.closeIdle)
	c.templateNodes.prune(c.gangs)
	c.namedNodes.prune()
	c.maintenance.expire()
	c.stageWeights()
	c.tokens.Expire(c.now)
	c.rates.expire(c.now)
	c.enforceBudgets()
	c.engine.tellDeferred()
	c.engine.passTime()
	c.reviewReclaims()
	c.autoscale()
}

// deadlines are those of all lanes, and of the gangs in them.
func (c *Core) deadlines() {
	c.sweep++
	for _, l := range c.lanes.all() {
		c.laneDeadlines(l)
		// Any lane will do: member 0's may be done and gone.
		if g := c.gangs.active(l.laneRun()); g != nil && g.sweep != c.sweep {
			g.sweep = c.sweep
			c.gangDeadlines(g)
		}
	}
}

func (c *Core) laneDeadlines(l *lane) {
	switch {
	case l.rec.State == gang.LaneLost:
		c.lostDeadlines(l)
	case l.rec.State == gang.LaneClosed:
		c.release(l)
	case c.silenceDeadline(l):
	case l.rec.State == gang.LaneOpening && l.waitsForNomad() && c.now.Sub(l.blockedSince) > blockedAfter:
		c.notPlaced(l)
	case l.lacksVariable(c.now):
		c.variableUnreadable(l)
	case (l.rec.State == gang.LaneClosing || l.yielding()) && l.connected() && l.closeOverdue(c.now):
		c.abandon(l)
	case l.rec.State == gang.LaneIdle && l.rec.Gang == "":
		c.idleDeadline(l)
	}
	c.parkingDeadlines(l)
	c.lanes.retryPurge(l)
}

// waitsForNomad reports whether Nomad had no room for the lane, and has not
// placed it since.
func (l *lane) waitsForNomad() bool {
	return !l.blockedSince.IsZero() && l.reached < partAllocated
}

func (c *Core) gangDeadlines(g *entry) {
	if c.storeDeadline(g) {
		return
	}
	switch {
	case g.paced() || g.rec.State == gang.Launching && c.suspectMember(g) != nil:
		g.readyBy = c.now.Add(c.readyTimeout(g))
	case g.rec.State == gang.Launching && c.now.After(g.readyBy):
		c.notReady(g)
	case c.pastMaxRun(g) && c.observed(g) && !c.checkpoints.saveAtMaxRun(g):
		c.failAtMaxRun(g)
	case g.rec.State == gang.Running:
		c.checkpoints.deadlines(g)
		if g.rec.State == gang.Running {
			c.judgeSilence(g)
		}
		if g.rec.State == gang.Running {
			c.unresponsiveDeadline(g)
		}
	}
}

func (c *Core) ranFor(g *entry) time.Duration {
	return time.Duration(g.rec.RunMillis)*time.Millisecond + c.now.Sub(g.runBegan)
}

func (c *Core) pastMaxRun(g *entry) bool {
	return g.rec.State == gang.Running && g.spec.MaxRun > 0 && c.ranFor(g) >= g.spec.MaxRun
}

// runTimeLeft is what the next attempt has of max_run, or 0 for no limit.
func (g *entry) runTimeLeft() time.Duration {
	if g.spec.MaxRun == 0 {
		return 0
	}
	return max(time.Millisecond, g.spec.MaxRun-time.Duration(g.rec.RunMillis)*time.Millisecond)
}

// notReady ends the start barrier. The time that Nomad took to start a lane is not the gang's fault.
func (c *Core) notReady(g *entry) {
	if c.switchTimedOut(g) {
		return
	}
	for _, l := range g.lanes {
		if l.startedAt.IsZero() {
			g.avoid(l.rec.Node)
			c.notOpened(g, l, fmt.Errorf("its allocation did not start within %s", c.readyTimeout(g)))
			return
		}
		if l.reached < partReady {
			postpone(&g.readyBy, l.startedAt.Add(c.readyTimeout(g)))
		}
	}
	if !c.now.After(g.readyBy) {
		return
	}
	if slices.ContainsFunc(g.lanes, (*lane).prefetching) {
		c.prefetchStalled(g)
		return
	}
	var late []string
	var blame *lane
	for _, l := range g.lanes {
		if l.reached < partAccepted && (l.reached < partReady || blame == nil) {
			blame = l
		}
		if l.reached < partReady {
			late = append(late, fmt.Sprintf("member %d on %s", l.rec.Member, c.nodes.Name(l.rec.Node)))
			g.avoid(l.rec.Node)
		}
	}
	if len(late) == 0 { // all were, and one was told to run and did not answer
		late = append(late, fmt.Sprintf("member %d on %s did not acknowledge the start order", blame.rec.Member, c.nodes.Name(blame.rec.Node)))
	}
	c.fail(g, failure.NotReady, fmt.Sprintf("not all members were ready within %s: %s; if loading takes longer, increase %s",
		c.readyTimeout(g), strings.Join(late, ", "), g.whoseTimeout()), blame)
}
