package machine

import (
	"fmt"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// monitor handles the ranks' events. It reports their progress, and passes the other events on to lower layers.
type monitor struct {
	settings     *settings
	out          *outbox
	status       *status
	readiness    *readiness
	faults       *faultHandler
	checkpointer *checkpointer
	loader       *loader
	finisher     *finisher
	stopper      *stopper
}

// handleRankEvent handles a RankMessage, ConnectionFailed or Exited event. During a dispatch, it buffers the event until
// the dispatch has ended.
func (m *monitor) handleRankEvent(e Event) {
	exit, isExit := e.(Exited)
	r := m.status.current()
	switch {
	case isExit && m.wasKilledWithRun(exit):
		if exit.OutOfMemory && m.status.find(exit.Attempt) != nil { // probably why its peers failed
			m.out.do(LogExit{exit})
		}
	case m.status.isClosing():
		if isExit {
			m.faults.exitedWhileClosing(exit)
		}
	case r != nil && r.isDispatching():
		m.postpone(r, e)
	default:
		m.deliver(e)
	}
}

// postpone buffers an event during a dispatch. Only messages count against the buffer's limit, because a rank has
// only one connection failure and one exit.
func (m *monitor) postpone(r *run, e Event) {
	if message, ok := e.(RankMessage); ok {
		if err := r.checkEarly(); err != nil {
			m.faults.handleConnectionFailed(message.Local, err)
			return
		}
	}
	r.bufferEarly(e)
}

// wasKilledWithRun reports whether a process belongs to a run that is being aborted, or has ended.
func (m *monitor) wasKilledWithRun(e Exited) bool {
	if e.Attempt == (runner.Attempt{}) {
		return false
	}
	r := m.status.find(e.Attempt)
	return r == nil || r.isAborting()
}

func (m *monitor) deliver(e Event) {
	switch e := e.(type) {
	case RankMessage:
		if err := m.handleMessage(e.Local, e.Message); err != nil {
			m.faults.handleConnectionFailed(e.Local, err)
		}
	case ConnectionFailed:
		m.faults.handleConnectionFailed(e.Local, e.Err)
	case Exited:
		m.faults.handleExited(e)
	}
}

// handleMessage handles a rank's message, and ignores messages about other attempts. It fails if the rank violates
// the protocol.
func (m *monitor) handleMessage(local int, message runner.Message) error {
	switch msg := message.(type) {
	case runner.Ready:
		m.loader.handleRankReady(local, msg)
	case runner.Stage:
		m.handleStage(local, msg)
	case runner.Step:
		return m.handleStep(local, msg)
	case runner.Warning:
		m.warn(local, msg)
	case runner.Checkpoint:
		if r := m.status.find(msg.Attempt); r != nil {
			return m.checkpointer.shardWritten(r, local, msg)
		}
	case runner.Result:
		m.recordRetirement(local, msg.Attempt, msg.Retire)
		if r := m.status.find(msg.Attempt); r != nil {
			m.finisher.handleResult(r, local, msg)
		}
	case runner.Failure:
		m.recordRetirement(local, msg.Attempt, msg.Retire)
		m.faults.handleFailure(local, msg)
	}
	return nil
}

// recordRetirement makes the lane close after the run, if a rank's last message requests that.
func (m *monitor) recordRetirement(local int, a runner.Attempt, retire bool) {
	if r := m.status.find(a); r != nil && retire {
		r.retire(local, "cannot serve another gang")
	}
}

func (m *monitor) handleStage(local int, msg runner.Stage) {
	r := m.status.find(msg.Attempt)
	if r == nil {
		return
	}
	stage := &linkpb.Stage{Gang: msg.Gang, Attempt: uint32(msg.Number), Rank: r.globalRank(local), Stage: Clip(msg.Stage, MaxNameBytes)}
	report := &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Stage{Stage: stage}}
	if local == 0 {
		r.recordStage(report)
	}
	m.out.send(report)
}

func (m *monitor) handleStep(local int, msg runner.Step) error {
	r := m.status.find(msg.Attempt)
	if r == nil {
		return nil
	}
	if err := r.recordStep(local, msg.I); err != nil {
		return err
	}
	m.readiness.recordStep(msg.Millis)
	step := &linkpb.Step{
		Gang:    msg.Gang,
		Attempt: uint32(msg.Number),
		Rank:    r.globalRank(local),
		I:       uint32(msg.I),
		N:       uint32(msg.N),
		Millis:  msg.Millis,
		Crc:     msg.CRC,
		Finite:  msg.Finite,
	}
	m.out.send(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: step}})
	return nil
}

func (m *monitor) warn(local int, w runner.Warning) {
	r := m.status.find(w.Attempt)
	if r == nil || !r.countWarning() {
		return
	}
	warning := &linkpb.RunnerWarning{
		Gang:    w.Gang,
		Attempt: uint32(w.Number),
		Suspect: r.globalRank(local),
		Class:   Clip(w.Class, MaxNameBytes),
		Message: Clip(w.Message, MaxMessageBytes),
	}
	if w.Rank != nil {
		warning.Suspect = uint32(*w.Rank)
	}
	m.out.sendReliably(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Warning{Warning: warning}})
}

func (m *monitor) handleActive(e Active) {
	r := m.status.findLive(e.Attempt)
	if r == nil {
		return
	}
	activity := &linkpb.Activity{
		Gang:     e.Attempt.Gang,
		Attempt:  uint32(e.Attempt.Number),
		Rank:     r.globalRank(e.Local),
		LastLine: e.LastLine,
	}
	report := &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Activity{Activity: activity}}
	r.recordStage(report)
	m.out.send(report)
}

// handleDispatched reports the start of a run, and delivers the events that have waited for it.
func (m *monitor) handleDispatched(e Dispatched) {
	r := m.status.findLive(e.Attempt)
	if r == nil || !r.isDispatching() {
		return
	}
	r.endDispatch()
	if e.Err != nil {
		m.handleDispatchFailed(r, dispatchError(e.Err))
		return
	}
	m.reportStart(r, e)
	yielded := r.isAborting()
	m.replayEarly(r)
	if yielded && m.status.isLive(r) {
		m.stopper.cancelRanks(r)
	}
}

func (m *monitor) handleDispatchFailed(r *run, e runner.Error) {
	if !m.stopper.laneSurvives(r, e) {
		m.stopper.failRun(r, 0, e)
		return
	}
	m.stopper.refuseInput(r, e)
	m.replayEarly(r) // a rank may have exited during the download
	if m.status.isLive(r) {
		m.stopper.tryRelease(r)
	}
}

func (m *monitor) reportStart(r *run, e Dispatched) {
	order := r.order
	accepted := &linkpb.RunAccepted{
		Gang:            order.GetGang(),
		Attempt:         order.GetAttempt(),
		MasterPort:      e.MasterPort,
		RshTicket:       e.RshTicket,
		Mute:            !m.settings.resident,
		KillGraceMillis: uint32(m.settings.stopGrace().Milliseconds()),
	}
	m.out.sendReliably(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Accepted{Accepted: accepted}})
	if e.RestoreWarning != "" {
		m.warn(0, runner.Warning{Attempt: e.Attempt, Class: runner.ClassAmbiguousResume, Message: e.RestoreWarning})
	}
	ranks := describeRanks(order.GetFirstRank(), m.settings.ranks)
	message := fmt.Sprintf("Gang %s attempt %d started (member %d, %s)%s",
		order.GetGang(), order.GetAttempt(), order.GetMember(), ranks, describeOwner(order))
	m.out.do(EmitTaskEvent{Message: message, Kind: TaskEventBusy})
}

func (m *monitor) replayEarly(r *run) {
	for _, e := range r.takeEarly() {
		m.handleRankEvent(e)
	}
}
