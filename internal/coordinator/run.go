package coordinator

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

// observeKeeper takes in what a lane's keeper says. What is said by one that was
// not admitted, or of an attempt that is not the present one, is ignored.
func (c *Core) observeKeeper(in keeperWord) {
	c.strays.heard(in)
	l := c.lanes.get(in.keeper().Lane)
	if l == nil || l.rec.Allocation == "" || l.keeper() != in.keeper() {
		return
	}
	if r := spokenOf(in); c.gangs.foreign(l, r) {
		c.note("ignoring keeper report for a gang outside its lane; the node may be compromised", "lane", l.rec.ID, "node", c.nodes.Name(l.rec.Node), "gang", r.Gang)
		return
	}
	l.trackRefusal(in)
	switch in := in.(type) {
	case KeeperGone:
		c.lanes.disconnect(l)
	case KeeperReady:
		l.load.stop(c.now)
		c.ready(l)
	case KeeperModelReady, KeeperParking, KeeperSwitchFailed:
		c.observeParking(l, in)
	case KeeperAccepted:
		c.accepted(l, in)
	case KeeperStage:
		c.stage(l, in)
	case KeeperStep:
		c.steps(l, in)
	case KeeperSaved:
		c.checkpoints.shardsSaved(l, in)
	case KeeperSaveStatus:
		c.checkpoints.saveStatus(l, in)
	case KeeperInterrupted:
		c.checkpoints.interrupted(l, in)
	case KeeperMissed:
		c.checkpoints.saveMissed(in)
	case KeeperCommitted:
		c.checkpoints.committed(in)
	case KeeperPrefetched:
		c.prefetched(l, in)
	case KeeperCheckpointProgress:
		c.transferring(l, in.Run)
		c.checkpoints.progressed(l, in)
	case KeeperActivity:
		c.activity(l, in)
	case KeeperStoreWait:
		c.storeWaitChanged(l, in)
	case KeeperClocks:
		l.noteClocks(in)
	case KeeperResult:
		c.result(l, in)
	case KeeperError:
		c.runnerError(l, in)
	case KeeperWarning:
		c.runnerWarning(l, in)
	case KeeperRankExit:
		c.rankExit(l, in)
	case KeeperEnded:
		c.endedRun(l, in)
	case KeeperRefused:
		c.refused(l, in)
	case KeeperClosed:
		c.keeperClosed(l, in)
	default:
		c.fault("unknown input type %T", in)
	}
}

func (c *Core) stage(l *lane, in KeeperStage) {
	g := c.gangs.active(in.Run)
	if g == nil || !g.speaks(in.Rank, l) {
		return
	}
	c.watched(g).Stage(c.now, in.Stage)
	if in.Rank == 0 && g.progress.Stage != in.Stage {
		g.progress.Stage = in.Stage
		c.act(Changed{g.rec.ID})
	}
}

// speaks reports whether there can be a rank that a member spoke of, and notes what
// that tells: where each member has one, both have the same number.
func (g *entry) speaks(rank int, l *lane) bool {
	if rank < 0 || rank >= g.rec.Members.GPUs() {
		return false
	}
	g.rankEach = g.rankEach || rank != l.rec.Member
	return true
}

// steps takes in what ranks of a lane have done.
func (c *Core) steps(l *lane, in KeeperStep) {
	c.step(l, in.Run, in.N, in.RankStep)
	for _, o := range in.Others {
		c.step(l, in.Run, in.N, o)
	}
}

// step takes in what a rank has done of n steps, and has it compared with the others.
func (c *Core) step(l *lane, run Run, n int, in RankStep) {
	g := c.gangs.active(run)
	if g == nil || !g.speaks(in.Rank, l) || in.I <= g.ranks[in.Rank] {
		return
	}
	newest := rankhealth.Step{I: in.I, Millis: in.Millis, CRC: in.CRC, NotFinite: in.NotFinite}
	found := c.watched(g).Step(c.now, in.Rank, n, append(slices.Clip(in.Past), newest)...)
	c.progress(g, n, in)
	c.judge(g, found)
}

// progress keeps that of the slowest rank, which never goes back within an attempt.
func (c *Core) progress(g *entry, n int, in RankStep) {
	g.ranks[in.Rank] = in.I
	work := time.Duration(in.Millis * float64(time.Millisecond))
	if g.rec.Times.Stepped == 0 && g.isFirst(in) {
		g.rec.Times.Stepped = gang.Millis(c.now) // written with the next change of the record
		c.estimator.restored(g, work)
		c.stats.stepped(g)
	}
	g.stepped(in.I, c.now, work)
	slowest := in.I
	if len(g.ranks) < g.reporting() {
		slowest = 0
	}
	for _, i := range g.ranks {
		slowest = min(slowest, i)
	}
	if slowest > g.progress.Step {
		g.progress.Step, g.progress.Steps, g.progress.StepMillis = slowest, n, in.Millis
		c.act(Changed{g.rec.ID})
		c.estimator.correct(g)
		c.checkpoints.stepDone(g, slowest)
		c.checkpoints.saveInTurn(g)
	}
}

// isFirst reports whether a rank tells of the first step of its run. A leader that took over
// may hear of a later one first: then it is not known any more when the first was done.
func (g *entry) isFirst(in RankStep) bool {
	first, from := in.I, 0
	if len(in.Past) > 0 {
		first = in.Past[0].I
	}
	if g.resumed != nil {
		from = g.resumed.Step
	}
	return first <= from+1
}

// stepped notes how far the fastest rank is, and how long steps take: a rank tells only
// of its own work, and not of the time that it waits for others.
func (g *entry) stepped(done int, now time.Time, work time.Duration) {
	if done <= g.fastest {
		return
	}
	each := work
	if !g.steppedAt.IsZero() {
		each = max(work, now.Sub(g.steppedAt)/time.Duration(done-g.fastest))
	}
	if g.pace == 0 {
		g.pace = each
	}
	g.pace = (g.pace + each) / 2
	g.fastest, g.steppedAt = done, now
}

// reporting is how many ranks must have spoken before the slowest is known:
// one a member at least, since a runner may have one process a node.
func (g *entry) reporting() int { return len(g.rec.Members) }

func (c *Core) result(l *lane, in KeeperResult) {
	g := c.gangs.active(in.Run)
	if g == nil || in.Artifact == nil {
		return
	}
	if in.Artifact.ContentType == gang.DirectoryType && (g.rec.Artifact == nil || g.rec.Outputs != nil) {
		if in.Thumbnail != nil {
			g.rec.Thumbnail = in.Thumbnail
		}
		if err := g.rec.AddOutput(gang.Output{Member: l.rec.Member, SHA256: in.Artifact.SHA256, Bytes: in.Artifact.Bytes}); err != nil {
			c.fail(g, failure.Fatal, err.Error(), nil)
		}
		c.touch(g)
		return
	}
	if g.rec.Artifact != nil && g.rec.Artifact.SHA256 != in.Artifact.SHA256 {
		c.note("multiple members produced an artifact; keeping the first", "gang", g.rec.ID, "lane", in.Lane)
		return
	}
	// Written now: the lane may be gone before the gang finishes.
	g.rec.Artifact, g.rec.Thumbnail = in.Artifact, in.Thumbnail
	c.touch(g)
}

// runnerError: a runner said that it failed. Its peers may have been quicker to
// say that they lost one; the word of the one that is to blame goes before that.
func (c *Core) runnerError(l *lane, in KeeperError) {
	if in.Class == weights.ErrorClass && l.rec.Pins != "" {
		c.weightsUnusable(l, in.Message)
		return
	}
	if in.Class == gang.ClassGPUsNotFree && l.capabilities.Has(gang.CapabilityGPUsNotFree) {
		c.gpusNotFree(l, in)
		return
	}
	if in.Class != ClassPeerLost && !in.Refusal && l.laneRun() == in.Run {
		l.doom()
	}
	g := c.gangs.ofRun(in.Run)
	if g == nil || c.gangs.active(in.Run) == nil && g.cause != causeGuessed {
		return
	}
	why := fmt.Sprintf("rank %d: %s: %s", in.Rank, in.Class, in.Message)
	switch {
	case in.Class == ClassBadCheckpoint && g.resumed != nil:
		c.checkpointRejected(g, l, why)
	case in.Class == ClassCorrupt || in.Class == ClassDisputed || in.Class == ClassNotFinite:
		c.wrongResult(g, l, in, why)
	case in.Class == ClassPeerLost && g.cause == causeGuessed:
	case in.Class == ClassPeerLost:
		c.fail(g, failure.RanksStalled, why, l)
		if g.rec.State == gang.Recovering {
			g.cause = causeGuessed
		}
	case !in.Retryable:
		if g.cause == causeGuessed {
			c.acquit(g, l, failure.Fatal, why)
		}
		g.tearDownAfter(in)
		c.fail(g, failure.Fatal, why, l)
	case g.cause == causeGuessed:
		c.blame(g, l, why)
	default:
		c.fail(g, failure.RunnerFailed, why, l)
	}
}

// rankExit: a rank is gone. Its peers may have been quicker to say that they
// lost one: what is known of the one that is to blame goes before that.
func (c *Core) rankExit(l *lane, in KeeperRankExit) {
	l.doom()
	if c.parkingOOM(l, in) {
		return
	}
	why := fmt.Sprintf("rank %d on %s exited unexpectedly: %s", in.Rank, c.nodes.Name(l.rec.Node), in.Message)
	if g := c.gangs.active(in.Run); g != nil {
		c.fail(g, failure.RunnerFailed, why, l)
		return
	}
	if g := c.gangs.ofRun(in.Run); g != nil && g.cause == causeGuessed {
		c.blame(g, l, why)
	}
}

// endedRun: a gang no longer runs in one lane. What led to it was told before,
// except where the outcome itself is the news.
func (c *Core) endedRun(l *lane, in KeeperEnded) {
	if l.laneRun() != in.Run {
		return
	}
	if in.Closing {
		l.doom()
	}
	where := fmt.Sprintf("member %d on %s", l.rec.Member, c.nodes.Name(l.rec.Node))
	if in.Outcome == OutcomeYielded || l.yielding() && in.Outcome == OutcomeSucceeded {
		if g := c.gangs.active(in.Run); g != nil { // who told it to leave is forgotten, as Consul was set back
			c.stop(g, gang.Preempting, "", where+" left the run, but Consul has no record of a stop request", l)
		}
		if l.laneRun() == in.Run {
			c.vacated(l)
		}
		return
	}
	l.deaf = l.yielding() && in.Outcome == OutcomeCancelled
	if in.Outcome == OutcomeTaskStopped {
		c.endedByNomad(l, fmt.Sprintf("%s was stopped through Nomad (job stop, drain or missed heartbeat): %s", where, in.Message))
		return
	}
	g := c.gangs.active(in.Run)
	if g == nil {
		return
	}
	switch {
	case in.Outcome == OutcomeSucceeded && l.reached < partAccepted:
		c.fail(g, failure.RunnerFailed, where+" reported success for a run that it never started", l)
	case in.Outcome == OutcomeSucceeded:
		c.lanes.reach(l, partDone)
		c.finish(g)
		c.doneEarly(g, l)
	case in.Outcome == OutcomeLeaseExpired:
		c.fail(g, failure.LeaderUnavailable, fmt.Sprintf("%s ended: %s", where, in.Message), l)
	case in.Outcome == OutcomeStoreFailed:
		c.fail(g, failure.ResultLost, fmt.Sprintf("%s could not store its result: %s", where, in.Message), l)
	default:
		c.fail(g, failure.RunnerFailed, fmt.Sprintf("%s ended: %s", where, in.Message), l)
	}
}

// refused: a keeper does not run what it was told to cancel. Its member was
// done already, or came to its end meanwhile; the lane is to close all the same.
func (c *Core) refused(l *lane, in KeeperRefused) {
	if l.yielding() && l.laneRun() == in.Run {
		c.vacated(l)
		return
	}
	if l.rec.State == gang.LaneClosing && l.laneRun() == in.Run {
		c.act(CloseLane{l.keeper(), l.rec.Why})
		return
	}
	c.note("keeper rejected an order", "lane", in.Lane, "gang", in.Run.Gang, "attempt", in.Run.Attempt, "reason", in.Reason)
}

// finish: once every member ended well, the result is noted, published, and
// the lanes close.
func (c *Core) finish(g *entry) {
	for _, l := range g.lanes {
		if l.laneRun() == g.run() && l.reached < partDone {
			return
		}
	}
	if !c.move(g, gang.Finishing) {
		return
	}
	if !g.storeOutage && c.estimator.succeeded(g) { // an outage would distort the learned run time
		c.queue.reestimate(g.spec)
	}
	c.countRun(g)
	c.keepAttempt(g, "", nil)
	c.results.publish(g)
	c.engine.ending(g)
	for _, l := range g.lanes {
		switch {
		case l.laneRun() != g.run(): // it was done early
		case c.lanes.keeps(l):
			c.vacated(l)
		default:
			c.endLane(l, "gang finished")
		}
	}
}

// doneEarly lets others have the lane of a member that has done its part: the first one
// may still decode the video, while the others have nothing to do.
func (c *Core) doneEarly(g *entry, l *lane) {
	if g.rec.State != gang.Running || !c.lanes.keeps(l) {
		return
	}
	c.engine.ending(g) // what is left of it is soon free, too
	c.vacated(l)
}

// published: a store that cannot be reached costs a finished gang nothing but
// time. It holds no GPUs meanwhile.
func (c *Core) published(in Published) {
	g := c.gangs.ofRun(in.Run)
	if g == nil || g.rec.State != gang.Finishing {
		return
	}
	switch {
	case in.Err == nil:
		if stands := in.Manifest; stands.Fence != g.rec.Fence || stands.Attempt != g.rec.Attempt {
			c.note("keeping the result that was published before Consul was restored from a snapshot", "gang", g.rec.ID, "attempt", stands.Attempt, "term", stands.Fence)
			g.rec.Artifact, g.rec.Thumbnail, g.rec.Outputs = stands.Artifact, stands.Thumbnail, stands.Outputs
			c.touch(g)
		}
		c.results.complete(g)
		c.settle(g)
	case errors.Is(in.Err, ErrPublished) || !c.now.Before(g.publication.deadline):
		c.results.abandon(g)
		c.stop(g, gang.Stopping, gang.Failed, fmt.Sprintf("failed to publish result: %v", in.Err), nil)
	default:
		if errors.Is(in.Err, ErrResultMissing) && !g.publication.missing {
			for _, m := range g.rec.Members { // one of them may have lost its mount
				c.health.suspectStore(m.Node)
			}
		}
		c.results.retryLater(g, in.Err)
	}
}

// countRun adds the time since the start to the gang's run time.
func (c *Core) countRun(g *entry) {
	if !g.runBegan.IsZero() {
		g.rec.RunMillis += c.now.Sub(g.runBegan).Milliseconds()
		g.rec.Times.Ended = g.endedAt(c.now)
	}
	g.runBegan = zeroTime
}

// keeperClosed: the lane's runner is gone. If nobody asked for that, its gang
// stops too.
func (c *Core) keeperClosed(l *lane, in KeeperClosed) {
	l.doom()
	if in.NoProgram {
		c.invalid(l, "could not start its program", in.Reason)
	}
	switch {
	case in.ByNomad:
		c.endedByNomad(l, fmt.Sprintf("member %d on %s was stopped through Nomad: %s", l.rec.Member, c.nodes.Name(l.rec.Node), in.Reason))
	case l.rec.State == gang.LaneOpening || l.rec.State == gang.LaneIdle:
		c.unfit(l, fmt.Sprintf("lane on %s closed: %s", c.nodes.Name(l.rec.Node), in.Reason))
	default:
		c.lost(l, in.Reason)
	}
	c.closed(l)
}
