package gangs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// causeState describes whether the recorded cause of an attempt's end may still be corrected.
type causeState int

const (
	causeKnown   causeState = iota
	causeGuessed            // only a peer reported the lost rank
	causeHang               // all ranks stalled; stopping them may reveal which one caused it
)

// presumedProgress is how long a program that manages its own checkpoints must run before gangd presumes that it has
// made progress.
const presumedProgress = time.Hour

// Fail applies a failure's verdict to the gang's retries, backoff and node preferences. It returns the states to pass
// to Stop. culprit is the lane that caused the failure, or nil. A checkpoint at startupStep does not count as
// progress, because it may not be a real save.
func (q *Queue) Fail(g *Gang, kind failure.Kind, why string, culprit *lanes.Lane, startupStep int) (next, target gang.State) {
	verdict := kind.Verdict()
	g.failure = kind
	ownFault := kind == failure.RunnerFailed && len(g.failedMembers) > 0
	if verdict.AvoidNode && culprit != nil && !ownFault {
		q.gangs.AvoidNode(g, culprit.Node())
	}
	next = gang.Preempting
	pause := verdict.Pause
	switch verdict.Response {
	case failure.Retry:
		q.gangs.spendRetry(g, verdict.Party, startupStep)
		next = gang.Recovering
		pause = gang.Backoff(g.rec.Failures)
	case failure.BackOff:
		pause = max(pause, gang.Backoff(kind.Streak(g.rec.Attempts)+1))
	case failure.HoldTemplate:
		if q.templates.Hold(g.rec.Template, why) {
			q.ApplyTemplateHold(g.rec.Template)
		}
	case failure.Fail:
		next = gang.Stopping
		target = gang.Failed
	}
	if pause > 0 {
		q.gangs.BackOff(g, q.step.Now().Add(pause))
	}
	return next, target
}

// RecordProgramFailure records that a member's ordinary program has failed without being stopped. Call it before Fail, so
// that the gang does not blame and avoid the node.
func (t *Table) RecordProgramFailure(g *Gang, member int) {
	if !slices.Contains(g.failedMembers, member) {
		g.failedMembers = append(g.failedMembers, member)
	}
}

// MarkExitedOnSignal records that a member's program has exited in response to a checkpoint signal.
func (t *Table) MarkExitedOnSignal(g *Gang, member int) {
	if !slices.Contains(g.signalledMembers, member) {
		g.signalledMembers = append(g.signalledMembers, member)
	}
}

// AllProgramsExited reports whether every member's program has ended without being stopped or killed by gangd.
func (g *Gang) AllProgramsExited() bool {
	exited := slices.Concat(g.rec.Exited, g.failedMembers, g.signalledMembers)
	slices.Sort(exited)
	return len(slices.Compact(exited)) >= len(g.lanes)
}

// FailInstead turns the preemption of a gang into a failure of its program, when the failure happened first.
func (q *Queue) FailInstead(g *Gang, why string, culprit *lanes.Lane, startupStep int) {
	if !q.gangs.move(g, gang.Recovering) {
		return
	}
	q.gangs.eraseStop(g)
	q.Fail(g, failure.RunnerFailed, why, culprit, startupStep)
	q.gangs.CorrectCause(g, culprit, failure.RunnerFailed, why)
}

// SuspectHang records that all ranks have stalled. Stopping them may then reveal which one caused the hang: see BlameHang.
func (t *Table) SuspectHang(g *Gang) { g.cause = causeHang }

// MarkPeerLost records that only a peer has reported the failure, so that a later report may correct the cause.
func (t *Table) MarkPeerLost(g *Gang) {
	if g.rec.State == gang.Recovering {
		g.cause = causeGuessed
	}
}

// CauseGuessed reports whether the cause of the attempt's end may still be corrected.
func (g *Gang) CauseGuessed() bool { return g.cause == causeGuessed }

// SpentRetry reports whether the attempt is stopping after a failure that has used a retry.
func (g *Gang) SpentRetry() bool {
	return g.rec.State == gang.Recovering && g.failure != "" && g.failure.Verdict().Response == failure.Retry
}

// ProgramFailed reports whether the attempt is stopping after a crash or a hang for which no cause outside the gang is known.
func (g *Gang) ProgramFailed() bool {
	a := g.rec.EndedAttempt()
	if g.rec.State != gang.Recovering || a == nil {
		return false
	}
	return a.Party == gang.PartyGang && a.Failure != string(failure.NotReady)
}

// FailsWithoutRetry reports whether retry_program = false ends the gang with this attempt, unless its cause is corrected.
func (g *Gang) FailsWithoutRetry() bool { return g.spec.NoProgramRetry && g.ProgramFailed() }

// RecordExit adds a rank's exit code to the attempt that has just ended, unless the failure has a cause outside the gang.
func (t *Table) RecordExit(g *Gang, code int) {
	if a := g.rec.EndedAttempt(); a == nil || a.Party != gang.PartyGang || code == 0 {
		return
	}
	rec := t.edit(g)
	rec.Attempts = slices.Clone(rec.Attempts) // copy first, because statuses share the slice
	rec.EndedAttempt().ExitCode = code
}

// BlameModel records that a switch failed because of the gang's model, rather than its lane.
func (t *Table) BlameModel(g *Gang) { g.badModel = true }

// invalidStart identifies the node and attempt in which a gang's template could not be started.
type invalidStart struct {
	node    string
	attempt int
}

// RecordTemplateRejection records that a node could not start the template. It returns the first node that failed in this
// way. repeated is true if that was on another node, or in an earlier attempt.
func (t *Table) RecordTemplateRejection(g *Gang, node string) (first string, repeated bool) {
	this := invalidStart{node, g.rec.Attempt}
	g.firstInvalid = cmp.Or(g.firstInvalid, this)
	return g.firstInvalid.node, g.firstInvalid != this
}

// DiscardResults records that the attempt's results are wrong from the given step on, and drops the checkpoints since
// that step.
func (t *Table) DiscardResults(g *Gang, from int) {
	g.wrongFrom = max(1, from)
	t.edit(g).DropCheckpointsFrom(g.rec.Attempt, g.wrongFrom)
}

// PreviousFailure returns the failure of the previous attempt. It is stored, so it survives a failover.
func (g *Gang) PreviousFailure() failure.Kind {
	for _, a := range slices.Backward(g.rec.Attempts) {
		if a.N < g.rec.Attempt {
			return failure.Kind(a.Failure)
		}
	}
	return ""
}

// spendRetry counts a failure against infra_retries. Progress since the previous failure resets the count. A new
// checkpoint is progress. A long run time is progress only if a node failed, because a program that always crashes
// after a day must still run out of retries.
func (t *Table) spendRetry(g *Gang, party gang.Party, startupStep int) {
	r := t.edit(g)
	step := 0
	if s := r.NewestCheckpoint(); s != nil {
		step = s.Step
	}
	managesOwnCheckpoints := g.ordinary && g.spec.Checkpoint == nil && r.State == gang.Running
	if step > r.FailedAtStep && step != startupStep || managesOwnCheckpoints && party == gang.PartyNode && t.step.Now().Sub(g.runBegan) >= presumedProgress {
		r.Failures = 0
	}
	r.Failures++
	r.FailedAtStep = step
}

// CorrectCause replaces the guessed cause of an attempt's end.
func (t *Table) CorrectCause(g *Gang, l *lanes.Lane, kind failure.Kind, why string) {
	g.cause = causeKnown
	g.failure = kind
	t.edit(g).Why = step.Clip(why)
	t.RecordAttempt(g, g.rec.Why, l)
}

// Blame attributes the failure to a lane, whose node the gang then avoids.
func (t *Table) Blame(g *Gang, l *lanes.Lane, why string) {
	t.CorrectCause(g, l, failure.RunnerFailed, why)
	t.AvoidNode(g, l.Node())
}

// CorrectAndRefund replaces a guessed failure with a cause that costs no retry and no backoff.
func (t *Table) CorrectAndRefund(g *Gang, l *lanes.Lane, kind failure.Kind, why string) {
	t.CorrectCause(g, l, kind, why)
	t.edit(g).Failures--
	t.BackOff(g, time.Time{})
}

// BlameHang blames a hang on a lane, if it is the only one that ignored the stop request. The other lanes were only
// waiting for it.
func (t *Table) BlameHang(g *Gang) {
	if g.cause != causeHang {
		return
	}
	g.cause = causeKnown
	stuck := slices.DeleteFunc(slices.Clone(g.lanes), func(l *lanes.Lane) bool { return !l.IgnoredStop() || l.Run() != g.Run() })
	if len(stuck) == 1 && len(g.lanes) > 1 {
		l := stuck[0]
		t.Blame(g, l, fmt.Sprintf("%s; only the ranks of member %d on %s ignored the stop request", g.rec.Why, l.Member(), t.nodeName(l.Node())))
	}
}

// Refund attributes a failed attempt to the reclaim of a node, and refunds its retry.
func (t *Table) Refund(g *Gang, attempt int, node string) {
	i := slices.IndexFunc(g.rec.Attempts, func(a gang.Attempt) bool {
		return a.N == attempt && a.Failure != "" && failure.Kind(a.Failure).Verdict().Response == failure.Retry
	})
	if i < 0 || g.rec.Failures == 0 {
		return // another correction has already refunded the retry
	}
	rec := t.edit(g)
	rec.Attempts = slices.Clone(g.rec.Attempts) // copy first, because statuses share the slice
	a := &rec.Attempts[i]
	a.Failure = string(failure.NodeReclaimed)
	a.Party = gang.PartyNode
	a.Why = ReclaimedWhy(node, a.Why)
	rec.Failures--
	if g.rec.Attempt == attempt && g.rec.State != gang.Stopping {
		g.failure = failure.NodeReclaimed
		g.cause = causeKnown
		rec.Why = a.Why
		t.BackOff(g, time.Time{})
	}
}

// RecordNotice records that a node of a failed attempt had a spot notice.
func (t *Table) RecordNotice(g *Gang, attempt int) {
	if i := slices.IndexFunc(g.rec.Attempts, func(a gang.Attempt) bool { return a.N == attempt }); i >= 0 {
		rec := t.edit(g)
		rec.Attempts = slices.Clone(rec.Attempts) // copy first, because statuses share the slice
		rec.Attempts[i].Noticed = true
	}
}

// ReclaimedWhy returns the stop reason of an attempt whose node was reclaimed.
func ReclaimedWhy(node, symptom string) string {
	return step.Clip(fmt.Sprintf("node %s was reclaimed: %s", node, symptom))
}

// BackOff delays the next attempt until the given time. A zero or past time ends the backoff.
func (t *Table) BackOff(g *Gang, until time.Time) {
	g.notBefore = until
	t.edit(g).BackoffUntil = 0
	if !until.IsZero() {
		t.edit(g).BackoffUntil = gang.Millis(until)
	}
}
