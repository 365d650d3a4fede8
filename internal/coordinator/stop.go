package coordinator

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

var zeroTime time.Time

// stop ends the present attempt of a gang: preempting and recovering lead back
// into the queue, stopping leads to the target. Of is the lane of the member
// that it came from, nil where it came from none.
func (c *Core) stop(g *entry, to, target gang.State, why string, of *lane) {
	if g.noSpec && (to == gang.Preempting || to == gang.Recovering) {
		to, target = gang.Stopping, gang.Failed
		why += "; cannot retry because the specification is missing from Consul"
	}
	if g.rec.State == to || !c.move(g, to) {
		return
	}
	g.rec.Target, g.rec.Why = target, clip(why)
	g.rec.Artifact, g.rec.Thumbnail, g.rec.Outputs = nil, nil, nil // an attempt's own, and it is over
	c.note("stopping attempt", "gang", g.rec.ID, "attempt", g.rec.Attempt, "state", to, "why", g.rec.Why)
	c.countRun(g)
	if g.rec.EndedAttempt() == nil {
		c.keepAttempt(g, g.rec.Why, of)
	}
	g.grace = nil
	c.engine.ending(g)
	if to == gang.Stopping && g.teardown == teardownYield {
		g.teardown = teardownPrompt
	}
	for _, l := range g.lanes {
		c.vacate(g, l, why)
	}
	c.settle(g)
}

// obeyStop ends an attempt because the engine wants its GPUs, or wants it to run
// elsewhere or at another size. One that ends already gives them back anyhow.
func (c *Core) obeyStop(d scheduler.Stop) {
	g := c.gangs.active(Run{d.ID, d.Attempt})
	if g == nil {
		return
	}
	if d.Mode == scheduler.Graceful {
		c.saveAndStop(g, d)
		return
	}
	c.stopAsDecided(g, d, scheduler.Hard)
}

func (c *Core) whyStopped(g *entry, d scheduler.Stop) string {
	var why string
	switch d.Cause {
	case scheduler.Resized:
		why = fmt.Sprintf("stopped to resize to %d GPUs", d.To)
	case scheduler.Drained:
		why = "stopped by a node drain"
	case scheduler.Maintained:
		why = "stopped by a maintenance window"
	case scheduler.Spot:
		why = "stopped by a spot termination notice"
	case causeBudget:
		why = "stopped because a budget is used up"
	case causeSignalExit:
		why = g.interruption
	case leaveSlow:
		why = "stopped to migrate off a straggler GPU: " + g.grace.why
	default:
		why = "preempted"
	}
	if by := c.gangs.get(d.For); by != nil {
		// Tenants read this text, so the ID goes in Attempt.For, where it can be redacted.
		why += fmt.Sprintf(", to free GPUs for another gang (tier %s, %d GPUs)", by.rec.Tier, by.rec.GPUs)
	}
	return why
}

// unfit: a lane will not become ready. The gang is stopped whole, and avoids
// the node.
func (c *Core) unfit(l *lane, why string) {
	if g := c.gangs.active(l.laneRun()); g != nil {
		c.fail(g, failure.NotReady, fmt.Sprintf("member %d was not ready: %s", l.rec.Member, why), l)
	}
}

// lost: a lane that was busy is gone.
func (c *Core) lost(l *lane, why string) {
	g := c.gangs.active(l.laneRun())
	if g == nil || l.reached >= partDone {
		return
	}
	why = c.describeLoss(l, why)
	if l.unlisted {
		c.endedByNomad(l, why+"; its Nomad job is gone")
		return
	}
	if !c.nodes.Leaving(l.rec.UUIDs) {
		c.fail(g, c.lossKind(l), why, l)
		return
	}
	// Its node was to be taken away, and the gang could not save its state in time:
	// that is no failure. The next attempt may begin at once.
	c.keepAttempt(g, clip(why), l)
	kept := g.rec.EndedAttempt()
	kept.Cause, kept.Mode = string(scheduler.Spot), string(scheduler.Hard)
	c.stats.preempted(g, kept.Cause)
	c.stop(g, gang.Preempting, "", why, l)
}

func (c *Core) describeLoss(l *lane, why string) string {
	return fmt.Sprintf("member %d on %s was lost: %s", l.rec.Member, c.nodes.Name(l.rec.Node), why)
}

// endedByNomad: an operator, or Nomad itself, ended a lane. That is no failure
// of the gang. Its peers may have been quicker to say that they lost one; what
// gangd itself had Nomad end is no news.
func (c *Core) endedByNomad(l *lane, why string) {
	g := c.gangs.ofRun(l.laneRun())
	switch {
	case g == nil || l.reached >= partDone:
	case c.gangs.active(l.laneRun()) != nil && l.rec.State != gang.LaneClosing:
		c.stop(g, gang.Preempting, "", why, l)
	case g.cause == causeGuessed && l.purge == purgeNone:
		c.acquit(g, l, "", why)
	}
}

// preempted: Nomad takes a lane's room for a job of more priority. The gang
// stops, which is no failure of it, rests, and avoids the node: else it might be
// taken again and again.
func (c *Core) preempted(l *lane, by string) {
	g := c.gangs.ofRun(l.laneRun())
	why := fmt.Sprintf("member %d on %s was preempted by Nomad: %s", l.rec.Member, c.nodes.Name(l.rec.Node), by)
	switch {
	case g == nil || l.reached >= partDone || l.preempted:
		return
	case c.gangs.active(l.laneRun()) != nil:
		g.avoid(l.rec.Node)
		g.rest(c.now.Add(gang.Pause(2)))
		c.stop(g, gang.Preempting, "", why, l)
	case g.rec.State == gang.Preempting: // its keeper was quicker to say that it ends
		g.rest(c.now.Add(gang.Pause(2)))
		c.correct(g, l, "", why)
		g.avoid(l.rec.Node)
	}
	l.preempted = true
}

// rest has a gang wait before it is tried again; the zero time, or one that is
// past, ends that.
func (g *entry) rest(until time.Time) {
	g.notBefore, g.rec.RestUntil = until, 0
	if !until.IsZero() {
		g.rec.RestUntil = gang.Millis(until)
	}
}

// settle moves a gang on once all its lanes are closed, detached or abandoned.
func (c *Core) settle(g *entry) {
	for _, l := range g.lanes {
		if l.laneRun() == g.run() && l.rec.State != gang.LaneClosed && !l.abandoned() {
			return
		}
	}
	switch g.rec.State {
	case gang.Recovering:
		c.unmoved(g)
		if c.health.holds(g) {
			return
		}
		if g.rec.Failures > g.spec.InfraRetries {
			if c.reclaims.mayRefund(g) {
				return
			}
			g.rec.Why += fmt.Sprintf("; retries exhausted after attempt %d (infra_retries = %d)", g.rec.Attempt, g.spec.InfraRetries)
			c.end(g, gang.Failed)
			return
		}
		c.requeue(g)
	case gang.Preempting:
		c.requeue(g)
	case gang.Stopping:
		c.end(g, g.rec.Target)
	case gang.Finishing:
		if g.publication.done {
			c.end(g, gang.Succeeded)
		}
	}
}

func (c *Core) end(g *entry, outcome gang.State) {
	c.health.attemptOver(g)
	if c.move(g, outcome) {
		g.rec.Target, g.cause = "", causeKnown
		if outcome == gang.Succeeded {
			g.rec.Why = "" // what befell an earlier attempt is overcome
		}
		if g.rec.Times.Ended == 0 {
			g.rec.Times.Ended = g.endedAt(c.now)
		}
		c.checkpoints.gangEnded(g)
		c.stats.ended(g)
		c.retention.add(g)
		c.warmups.ended(g)
		c.gangs.retire(g)
	}
}

// requeue puts a gang back in its old place.
func (c *Core) requeue(g *entry) {
	if !c.move(g, gang.Queued) {
		return
	}
	if g.rec.EndedAttempt() == nil { // the take-over stopped it, for a damaged record
		c.keepAttempt(g, g.rec.Why, nil)
	}
	c.stats.requeued(g)
	c.health.attemptOver(g)
	c.queue.learnFromAttempt(g)
	again := c.now
	if again.Before(g.notBefore) {
		again = g.notBefore
	}
	g.rec.Members, g.rec.Times, g.lanes = nil, gang.Times{Queued: gang.Millis(again)}, nil
	g.cause = causeKnown
	if len(g.writing) > 0 {
		c.checkpoints.lookForSaved(g)
	}
	g.ranks = nil
	g.resume()
	if c.now.Before(g.notBefore) {
		c.queue.backOff(g)
		return
	}
	c.queue.enqueue(g)
}
