package machine

import (
	"cmp"
	"encoding/json"
	"fmt"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// minExitWindow is how long after a periodic save an exit still counts as the
// answer to its signal. A longer kill_grace extends it.
const minExitWindow = 10 * time.Second

// SaveObserved is the event that the status of a Collect has changed.
type SaveObserved struct {
	Attempt runner.Attempt
	Step    int
	Round   int
	savedir.Status
	// Exited is true once all ranks have exited.
	Exited bool
	Request
	// Crash describes a rank's crash.
	Crash string
}

// Request says whether the program was asked to save. The zero value means that no signal is configured.
type Request struct {
	Signalled bool
	// HasHandler is true if it handles a signal that was not sent.
	HasHandler bool
	// Unhandled says why it cannot be signalled.
	Unhandled string
}

// Release is the action that lifts the barrier of the current Collect.
type Release struct {
	// Version is that of the status which the leader acted on; 0 if it does not say.
	Version int64
}

// signalSaves is the checkpoint state of a run with protocol "none".
type signalSaves struct {
	// The latest order, and the answer to give if it is repeated.
	order    *linkpb.Save
	term     gang.Fence
	released bool
	answer   *linkpb.KeeperReport

	// round tells apart the collections of one step, which a new leader may order again.
	round int
	// periodic and stop count the orders of each kind that led to a signal.
	periodic, stop int
	// counted is true while the latest order is among those.
	counted bool
	// completed counts the requested saves that settled; the first did so at firstSavedAt.
	completed    int
	firstSavedAt time.Time
	interrupted  bool
}

// CheckpointSettings returns the template's settings with the gang's options.
func CheckpointSettings(c lane.Config, run *linkpb.Run) taskconfig.Checkpoint {
	return withOptions(cmp.Or(c.Checkpoint, taskconfig.DefaultCheckpoint()), run)
}

func withOptions(template taskconfig.Checkpoint, run *linkpb.Run) taskconfig.Checkpoint {
	var options gang.CheckpointOptions
	_ = json.Unmarshal(run.GetCheckpointOptions(), &options) // empty if the gang sets none
	return template.With(options)
}

// saveBySignal takes a Save order for a run with protocol "none".
func (m *Machine) saveBySignal(order *linkpb.Save) {
	r, s := m.run, &m.run.signals
	sameStep, sameTerm := s.order != nil && s.order.GetAtStep() == order.GetAtStep(), s.term == m.term.Fence
	pending := sameStep && r.saving != nil
	switch {
	case pending && order.GetCollect() && !s.released:
		m.saveSettled()
		m.do(Release{order.GetVersion()})
	case sameStep && sameTerm: // after a reconnect; a second signal would put this member ahead
		if s.answer != nil {
			m.do(Report{s.answer})
		}
	case !order.GetCollect():
		if sameStep { // all members start over, since the last leader's orders may have reached only some
			s.round++
		}
		m.giveUp()
		s.order, s.term, s.released, s.answer = order, m.term.Fence, false, nil
		r.saving = &saving{step: int(order.GetAtStep()), shards: make([]*linkpb.Shard, m.ranks)}
		r.moving += m.ranks
		m.countSignal()
		m.do(m.collectAction())
	}
}

func (m *Machine) collectAction() Collect {
	order, settings := m.run.signals.order, withOptions(m.checkpoints, m.run.order)
	a := Collect{
		Run: m.run.order, Step: int(order.GetAtStep()), Round: m.run.signals.round, Barrier: order.GetBarrier(),
		Signal: settings.Signal, Last: order.GetHold(), Passive: order.GetPassive(), SelfSaving: order.GetSelfSaving(), CommittedStep: -1,
		Numbered: order.GetNumbered(), Withheld: order.GetWithheldSignals(),
	}
	if order.CommittedStep != nil {
		a.CommittedStep = int(order.GetCommittedStep())
	}
	if order.GetHold() {
		a.Signal = settings.StopSignal
	}
	if order.GetUrgent() {
		a.Fallback = settings.StopFallback
	}
	return a
}

// countSignal is called as the order arrives, because a peer's signal can make a
// rank exit before it has had its own.
func (m *Machine) countSignal() {
	a, s := m.collectAction(), &m.run.signals
	if s.counted = !a.Passive && (a.Signal != 0 || a.Fallback != 0); s.counted {
		*s.counter()++
	}
}

// uncountSignal notes that the latest order has led to no signal.
func (m *Machine) uncountSignal() {
	if s := &m.run.signals; s.counted {
		s.counted = false
		*s.counter()--
	}
}

func (s *signalSaves) counter() *int {
	if s.order.GetHold() {
		return &s.stop
	}
	return &s.periodic
}

func (m *Machine) saveSettled() {
	s := &m.run.signals
	s.released = true
	if !s.counted {
		return
	}
	if s.completed++; s.completed == 1 {
		s.firstSavedAt = m.now
	}
	if !s.order.GetHold() && !s.interrupted {
		s.stop = 0 // the stop was called off, and the program still works
	}
}

func (r *run) awaitsSave(step, round int) bool {
	return r.saving != nil && r.saving.step == step && r.signals.round == round
}

func (m *Machine) saveObserved(e SaveObserved) {
	if !m.runs(e.Attempt) || !m.run.awaitsSave(e.Step, e.Round) || !m.run.signals.order.GetBarrier() {
		return
	}
	if !e.Signalled {
		m.uncountSignal()
	}
	status := &linkpb.SaveStatus{
		Gang: e.Attempt.Gang, Attempt: uint32(e.Attempt.Number), Step: uint32(e.Step), Waiting: Clip(e.Waiting, MaxMessageBytes),
		Written: e.Written, LingerMillis: uint32(e.Linger.Milliseconds()), Exited: e.Exited, Idle: e.Idle,
		Signalled: e.Signalled, HasHandler: e.HasHandler, Unhandled: Clip(e.Unhandled, MaxMessageBytes),
		Evidence: e.Evidence, Version: e.Version, Unanswered: e.Unanswered, Crash: e.Crash, Warning: Clip(e.Warning, MaxMessageBytes),
	}
	if !e.SettledAt.IsZero() {
		status.SettledMillis = uint64(max(0, m.now.Sub(e.SettledAt).Milliseconds()))
	}
	m.answerSave(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_SaveStatus{SaveStatus: status}})
}

func (m *Machine) answerSave(report *linkpb.KeeperReport) {
	m.run.signals.answer = report
	m.do(Report{report})
}

// saveEnded reports the outcome of the current save, of either protocol.
func (m *Machine) saveEnded(report *linkpb.KeeperReport, err error) {
	if err == nil && !m.resident && !m.run.signals.released {
		m.saveSettled() // without a barrier
	}
	m.answerSave(report)
	m.run.saving = nil
}

// answersSignal reports whether an exit may be the response to a checkpoint signal.
// Many handlers save and exit 0, which cannot be told from finishing. In doubt the
// gang resumes, since a program that had finished just finishes again.
func (m *Machine) answersSignal(e Exited) bool {
	s := &m.run.signals
	switch {
	case e.OutOfMemory || e.Exit.Signal == syscall.SIGKILL:
		return false
	case s.interrupted || s.stop > 0 || m.fatalSignal(e) != 0:
		return true
	case s.periodic == 0 || e.Exit != process.Exit{}:
		return false
	case s.completed == 0: // a program that ignored several signals has finished
		return s.periodic == 1 || e.HasState
	}
	return s.completed == 1 && m.now.Sub(s.firstSavedAt) < max(minExitWindow, m.killGrace)
}

// fatalSignal returns the checkpoint signal that has killed a rank, or the child of its shell, or 0.
func (m *Machine) fatalSignal(e Exited) syscall.Signal {
	signal := cmp.Or(e.Exit.Signal, syscall.Signal(e.Exit.Code-128))
	if m.run.signals.counted && signal == m.collectAction().Signal {
		return signal
	}
	return 0
}

// interrupt handles an exit that answersSignal. The save goes on.
func (m *Machine) interrupt(e Exited, how string) {
	s := &m.run.signals
	message := fmt.Sprintf("rank %d %s after a checkpoint signal", m.global(e.Local), how)
	if !s.order.GetBarrier() { // this leader does not know Interrupted
		m.failRun(e.Local, runner.Error{Class: gang.ClassExit, Retryable: true, Message: message})
		return
	}
	if signal := m.fatalSignal(e); !s.interrupted || signal != 0 {
		s.interrupted = true
		m.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Interrupted{Interrupted: &linkpb.Interrupted{
			Gang: m.run.order.GetGang(), Attempt: m.run.order.GetAttempt(), Message: Clip(message, MaxMessageBytes), Signal: uint32(signal),
		}}})
	}
}
