package machine

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// Classes of errors that a keeper gives itself.
const (
	classDispatch = "dispatch" // the order did not reach all ranks
	classInput    = "bad_input"
	classOutput   = "bad_output"
)

const (
	// maxEarly bounds what each rank may say of a run before it is known that all have
	// the order, and maxMoving the shards of each that are on their way to the blob store:
	// gangd orders one after another.
	maxEarly  = 1024
	maxMoving = 32
)

// rank takes what happened to one rank. What comes of a run before its order
// is known to have reached all ranks waits for that.
func (m *Machine) rank(e Event) {
	if x, is := e.(Exited); is && x.Of != (runner.Attempt{}) && (!m.runs(x.Of) || m.run.leaving != nil) {
		if m.runs(x.Of) && x.OutOfMemory { // probably why its peers failed
			m.do(LogExit{x})
		}
		return // it was killed with its run, or is of one before
	}
	if m.ending != nil {
		if x, is := e.(Exited); is && m.toBlame(x) {
			m.report(m.rankExit(x.Local, KilledBy(x)))
		}
		return
	}
	if m.run != nil && !m.run.accepted {
		if s, is := e.(Said); is && len(m.run.early) >= maxEarly*m.ranks {
			m.broke(Broke{s.Local, fmt.Errorf("%w: %d messages arrived before all ranks received the run command", runner.ErrProtocol, len(m.run.early))})
			return
		}
		m.run.early = append(m.run.early, e)
		return
	}
	switch e := e.(type) {
	case Said:
		m.said(e)
	case Broke:
		m.broke(e)
	case Exited:
		if !m.excuse(e) {
			m.exited(e, "")
		}
	}
}

func (m *Machine) said(e Said) {
	switch msg := e.Message.(type) {
	case runner.Ready:
		m.rankReady(e.Local, msg)
	case runner.Stage:
		if m.runs(msg.Attempt) {
			stage := &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Stage{Stage: &linkpb.Stage{
				Gang: msg.Gang, Attempt: uint32(msg.Number), Rank: m.global(e.Local), Stage: Clip(msg.Stage, MaxNameBytes),
			}}}
			if e.Local == 0 {
				m.run.stage = stage
			}
			m.do(Report{stage})
		}
	case runner.Step:
		if m.runs(msg.Attempt) && m.follows(e.Local, msg.I) {
			m.stepMillis = max(0, msg.Millis)
			m.do(Report{&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: &linkpb.Step{
				Gang: msg.Gang, Attempt: uint32(msg.Number), Rank: m.global(e.Local),
				I: uint32(msg.I), N: uint32(msg.N), Millis: msg.Millis, Crc: msg.CRC, Finite: msg.Finite,
			}}}})
		}
	case runner.Checkpoint:
		if m.runs(msg.Attempt) {
			m.checkpoint(e.Local, msg)
		}
	case runner.Result:
		m.noteRetirement(e.Local, msg.Attempt, msg.Retire)
		if m.runs(msg.Attempt) {
			m.result(e.Local, msg)
		}
	case runner.Warning:
		m.warn(e.Local, msg)
	case runner.Failure:
		m.noteRetirement(e.Local, msg.Attempt, msg.Retire)
		m.failure(e.Local, msg)
	}
}

// follows notes a rank's step. One that a rank has left behind already is a lie, now
// or before: what gangd reckons from its steps would be wrong.
func (m *Machine) follows(local, step int) bool {
	last := m.run.steps[local]
	if step <= last {
		m.broke(Broke{local, fmt.Errorf("%w: step %d reported after step %d", runner.ErrProtocol, step, last)})
		return false
	}
	m.run.steps[local] = step
	return true
}

// runs reports whether the attempt is the one that runs; any other is stale.
func (m *Machine) runs(a runner.Attempt) bool { return m.run != nil && m.run.attempt() == a }

// global is a rank's number in its gang, as its RANK says.
func (m *Machine) global(local int) uint32 { return m.run.order.GetFirstRank() + uint32(local) }

func (m *Machine) rankReady(local int, msg runner.Ready) {
	if m.state == linkpb.LaneState_LANE_STATE_LOADING && m.acceptReady(local, msg) && !slices.Contains(m.ready, false) {
		m.runnerReady()
	}
}

// acceptReady closes the lane and reports false if the ranks have different weights.
func (m *Machine) acceptReady(local int, msg runner.Ready) bool {
	if !slices.Contains(m.ready, true) {
		m.digest, m.resumeShards = msg.ModelDigest, msg.ResumeShards
	}
	if msg.ResumeShards != m.resumeShards {
		m.resumeShards = runner.AllShards
	}
	if msg.ModelDigest != m.digest {
		m.fail(ending{runnerFailed: true, reason: fmt.Sprintf("rank %d loaded model %q, another rank %q: all ranks of a lane must load the same weights",
			local, msg.ModelDigest, m.digest)})
		return false
	}
	m.ready[local], m.startMillis = true, max(m.startMillis, msg.StartupMillis)
	return true
}

func (m *Machine) runnerReady() {
	m.idle(m.digest)
	m.tellIdle(TellAlways, "Runner ready: %s in %.1f s", count(m.ranks), m.now.Sub(m.admittedAt).Seconds())
}

func count(ranks int) string {
	if ranks == 1 {
		return "1 rank"
	}
	return fmt.Sprintf("%d ranks", ranks)
}

func (m *Machine) result(local int, msg runner.Result) {
	if m.run.storing {
		return
	}
	m.run.results[local] = &msg
	if m.run.leaving != nil {
		m.out(local)
		return
	}
	if !m.run.whole() {
		return
	}
	m.announceSuccess()
	if m.giveUp(); m.run.moving == 0 {
		m.store()
	}
}

// whole reports whether all ranks have done their part.
func (r *run) whole() bool { return !slices.Contains(r.results, nil) }

func (m *Machine) store() {
	results := make([]runner.Result, 0, m.ranks)
	for _, r := range m.run.results {
		results = append(results, *r)
	}
	m.run.storing = true
	m.do(Store{Run: m.run.order, Results: results, Grace: m.run.worker.grace})
}

// failure takes a runner's own word that it failed, in a run or before it was
// ready.
func (m *Machine) failure(local int, msg runner.Failure) {
	if msg.Class == weights.ErrorClass || msg.Class == gang.ClassGPUsNotFree { // reserved for the keeper, because they spend no retry
		msg.Class = "runner_" + msg.Class
	}
	if msg.Attempt == (runner.Attempt{}) {
		var exit lane.Exit
		if msg.Class == runner.ClassBadModel {
			exit.Code = runner.ExitNotFound
		}
		m.fail(ending{
			outcome: linkpb.Outcome_OUTCOME_ERROR, runnerFailed: m.run == nil, exit: exit,
			reason: fmt.Sprintf("rank %d failed (%s): %s", local, msg.Class, msg.Message),
		})
		return
	}
	switch {
	case !m.runs(msg.Attempt):
	case m.run.leaving != nil:
		m.failedWhileLeaving(local, msg.Error)
	case msg.Class == runner.ClassPeerLost:
		m.losePeer(local, msg.Error)
	default:
		m.failRun(local, msg.Error)
	}
}

// losePeer takes a rank's word that a peer is gone. The run has failed; what is
// waited for is who is to blame.
func (m *Machine) losePeer(local int, e runner.Error) {
	r := m.run
	if r.peerLost == nil {
		r.blameBy = m.now.Add(blameTimeout)
	}
	r.peerLost = append(r.peerLost, peerLost{local, e})
}

func (m *Machine) failRun(local int, e runner.Error) {
	if m.survives(e) {
		m.refuseRun(local, e)
		return
	}
	e = m.reportError(local, e)
	m.fail(ending{
		outcome: linkpb.Outcome_OUTCOME_ERROR,
		reason:  fmt.Sprintf("rank %d failed (%s): %s", m.global(local), e.Class, e.Message),
	})
}

// reportError passes a runner's error on, with its words cut.
func (m *Machine) reportError(local int, e runner.Error) runner.Error {
	e.Class, e.Message = Clip(e.Class, MaxNameBytes), Clip(e.Message, MaxMessageBytes)
	said := &linkpb.RunnerError{
		Gang: m.run.order.GetGang(), Attempt: m.run.order.GetAttempt(), Rank: m.global(local),
		Class: e.Class, Retryable: e.Retryable, Message: e.Message, GoodStep: uint32(e.GoodStep), Refusal: m.survives(e),
	}
	if e.Rank != nil {
		culprit := uint32(*e.Rank)
		said.Culprit = &culprit
	}
	m.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Error{Error: said}})
	return e
}

// broke takes a rank that lives and cannot be spoken to for one that is lost.
func (m *Machine) broke(e Broke) {
	m.lose(e.Local, lane.Exit{Code: 1}, fmt.Sprintf("lost its runner protocol connection: %v", e.Err), &linkpb.RankExit{})
}

func (m *Machine) exited(e Exited, detail string) {
	how := e.Exit.String() + detail
	if e.OutOfMemory {
		how += ", out of memory: increase the task's memory"
	}
	if e.LastLine != "" {
		how += fmt.Sprintf(" (its last line: %s)", e.LastLine)
	}
	if m.run != nil && m.answersSignal(e) {
		m.interrupt(e, how)
		return
	}
	if m.run != nil && !m.resident && e.Exit.Signal == 0 {
		if e.Exit.Code == 0 {
			m.rankSucceeded(e.Local)
			return
		}
		// Of a program that says no more it cannot be known whether it is to
		// blame: when one rank of a collective is lost, the others exit like this.
		m.failRun(e.Local, runner.Error{Class: gang.ClassExit, Retryable: true, Message: how})
		return
	}
	exit := lane.Exit{Code: e.Exit.Code, Signal: int(e.Exit.Signal), OutOfMemory: e.OutOfMemory}
	m.lose(e.Local, exit, how, KilledBy(e))
}

// toBlame reports whether a rank was killed before its run was cancelled: its peers on
// other nodes may have been quicker to say that they lost it than this node was to see it.
func (m *Machine) toBlame(e Exited) bool {
	return e.Unasked && e.Exit.Signal != 0 && m.ending.outcome == linkpb.Outcome_OUTCOME_CANCELLED &&
		m.run != nil && m.run.accepted && m.run.results[e.Local] == nil
}

func KilledBy(e Exited) *linkpb.RankExit {
	return &linkpb.RankExit{ExitCode: int32(e.Exit.Code), Signal: int32(e.Exit.Signal), OutOfMemory: e.OutOfMemory, LastLine: Clip(e.LastLine, MaxMessageBytes)}
}

// rankExit is the report on a rank that ended in the midst of the run.
func (m *Machine) rankExit(local int, said *linkpb.RankExit) *linkpb.KeeperReport {
	said.Gang, said.Attempt, said.Rank = m.run.order.GetGang(), m.run.order.GetAttempt(), m.global(local)
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_RankExit{RankExit: said}}
}

// lose closes the lane, which is not whole without the rank. A run for which
// the rank has done its part goes on to its end.
func (m *Machine) lose(local int, exit lane.Exit, how string, said *linkpb.RankExit) {
	switch {
	case m.run == nil:
		when := "while the lane was idle"
		if m.state == linkpb.LaneState_LANE_STATE_LOADING {
			when = "before the runner was ready"
		}
		m.fail(ending{runnerFailed: true, exit: exit, reason: fmt.Sprintf("rank %d %s %s", local, how, when)})
	case m.run.results[local] != nil:
		m.run.departed = fmt.Sprintf("rank %d %s after its run", m.global(local), how)
	case slices.ContainsFunc(m.run.peerLost, func(p peerLost) bool { return p.local == local }):
		// Reporting the exit would blame this node for the peer's failure.
		m.run.departed = fmt.Sprintf("rank %d %s after it lost a peer", m.global(local), how)
	default:
		m.report(m.rankExit(local, said))
		m.fail(ending{
			outcome: linkpb.Outcome_OUTCOME_RANK_LOST, exit: exit,
			reason: fmt.Sprintf("rank %d %s", m.global(local), how),
		})
	}
}

// dispatched: the run has begun on all ranks, or on none that will live.
func (m *Machine) dispatched(e Dispatched) {
	if m.ending != nil || !m.runs(e.Attempt) || m.run.accepted {
		return
	}
	m.run.accepted = true
	if e.Err != nil {
		failure := runner.Error{Class: classDispatch, Retryable: true, Message: e.Err.Error()}
		switch {
		case errors.Is(e.Err, checkpoint.ErrUnusable):
			failure.Class = runner.ClassBadCheckpoint
		case nodeErrorClass(e.Err) != "":
			failure.Class = nodeErrorClass(e.Err)
		case errors.Is(e.Err, ErrInput):
			failure.Class, failure.Retryable = classInput, false
		}
		if m.survives(failure) {
			m.refuseInput(failure)
		} else {
			m.failRun(0, failure)
		}
		return
	}
	r := m.run
	m.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Accepted{Accepted: &linkpb.RunAccepted{
		Gang: r.order.GetGang(), Attempt: r.order.GetAttempt(), MasterPort: e.MasterPort, RshTicket: e.RshTicket, Mute: !m.resident,
		KillGraceMillis: uint32(m.stopGrace().Milliseconds()),
	}}})
	if e.RestoreWarning != "" {
		m.warn(0, runner.Warning{Attempt: e.Attempt, Class: runner.ClassAmbiguousResume, Message: e.RestoreWarning})
	}
	m.do(Tell{fmt.Sprintf("Gang %s attempt %d started (member %d, %s)%s",
		r.order.GetGang(), r.order.GetAttempt(), r.order.GetMember(), span(r.order.GetFirstRank(), m.ranks), owner(r.order)), TellBusy})
	yielded := r.leaving != nil
	m.replayEarly(r)
	if yielded && m.run == r && m.ending == nil {
		m.sendOut()
	}
}

func (m *Machine) replayEarly(r *run) {
	for _, early := range r.early {
		m.rank(early)
	}
	r.early = nil
}

// stored ends a run whose ranks all did their part.
func (m *Machine) stored(e Stored) {
	if m.ending != nil || !m.runs(e.Attempt) || !m.run.storing {
		return
	}
	if m.run.storing = false; m.run.leaving != nil { // cancelled meanwhile: its result is not reported
		m.left()
		return
	}
	if errors.Is(e.Err, dirtar.ErrInvalid) {
		m.failRun(0, runner.Error{Class: classOutput, Message: e.Err.Error()})
		return
	}
	ill, processesGone := cmp.Or(m.run.departed, m.health.ranOnce(e.HeldBytes)), !m.resident
	m.clear()
	if e.Err != nil {
		m.tellIdle(TellAlways, "Gang %s attempt %d failed: %v", e.Attempt.Gang, e.Attempt.Number, e.Err)
		m.ended(linkpb.Outcome_OUTCOME_STORE_FAILED, processesGone, e.Err.Error(), ill != "")
	} else {
		m.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Result{Result: &linkpb.Result{
			Gang: e.Attempt.Gang, Attempt: uint32(e.Attempt.Number), Artifact: e.Artifact, Thumbnail: e.Thumbnail,
		}}})
		m.tellIdle(TellIdle, "Gang %s attempt %d finished", e.Attempt.Gang, e.Attempt.Number)
		m.ended(linkpb.Outcome_OUTCOME_SUCCEEDED, processesGone, "", ill != "")
	}
	m.state = linkpb.LaneState_LANE_STATE_IDLE
	if ill != "" {
		m.fail(ending{runnerFailed: true, reason: ill})
	}
}

// Hello is what a keeper says of itself at the start of each stream.
func (m *Machine) Hello() *linkpb.Admit {
	admit := &linkpb.Admit{State: m.state, Fence: link.FenceOf(m.term), WritesVolume: m.writesVolume, Submission: m.submission}
	admit.StopTimeoutMillis = uint32(m.stopTimeout.Milliseconds())
	if m.run != nil || m.state == linkpb.LaneState_LANE_STATE_IDLE {
		admit.Gang, admit.Attempt = m.last.Gang, uint32(m.last.Number)
	}
	return admit
}
