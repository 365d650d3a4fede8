package machine

import (
	"cmp"
	"errors"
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
}

// Release is the action that lifts the barrier of the current Collect.
type Release struct{}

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
	// completed counts the saves that settled; the first did so at firstSavedAt.
	completed    int
	firstSavedAt time.Time
	interrupted  bool
}

func CheckpointSettings(c lane.Config) taskconfig.Checkpoint {
	return cmp.Or(c.Checkpoint, taskconfig.DefaultCheckpoint())
}

// saveBySignal takes a Save order for a run with protocol "none".
func (m *Machine) saveBySignal(order *linkpb.Save) {
	r, s := m.run, &m.run.signals
	sameStep, sameTerm := s.order != nil && s.order.GetAtStep() == order.GetAtStep(), s.term == m.term.Fence
	pending := sameStep && r.saving != nil
	switch {
	case pending && order.GetCollect() && !s.released:
		m.saveSettled()
		m.do(Release{})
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
		m.countSignal(1)
		m.do(m.collectAction())
	}
}

func (m *Machine) collectAction() Collect {
	order := m.run.signals.order
	a := Collect{Run: m.run.order, Step: int(order.GetAtStep()), Round: m.run.signals.round, Barrier: order.GetBarrier(), Signal: m.checkpoints.Signal}
	if order.GetHold() {
		a.Signal = m.checkpoints.StopSignal
	}
	if order.GetUrgent() {
		a.Fallback = m.checkpoints.StopFallback
	}
	return a
}

// countSignal is called as the order arrives, because a peer's signal can make a
// rank exit before it has had its own.
func (m *Machine) countSignal(delta int) {
	s := &m.run.signals
	switch a := m.collectAction(); {
	case a.Signal == 0 && a.Fallback == 0:
	case s.order.GetHold():
		s.stop += delta
	default:
		s.periodic += delta
	}
}

func (m *Machine) saveSettled() {
	s := &m.run.signals
	s.released = true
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
	m.answerSave(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_SaveStatus{SaveStatus: &linkpb.SaveStatus{
		Gang: e.Attempt.Gang, Attempt: uint32(e.Attempt.Number), Step: uint32(e.Step), Waiting: Clip(e.Waiting, MaxMessageBytes),
		Written: e.Written, LingerMillis: uint32(e.Linger.Milliseconds()), Exited: e.Exited,
	}}})
}

func (m *Machine) answerSave(report *linkpb.KeeperReport) {
	m.run.signals.answer = report
	m.do(Report{report})
}

// saveEnded reports the outcome of the current save, of either protocol.
func (m *Machine) saveEnded(report *linkpb.KeeperReport, err error) {
	if errors.Is(err, process.ErrUnhandled) {
		m.countSignal(-1)
	} else if err == nil && !m.resident && !m.run.signals.released {
		m.saveSettled() // without a barrier
	}
	m.answerSave(report)
	m.run.saving = nil
}

func (m *Machine) abortSave(err error) {
	m.giveUp()
	m.saveEnded(m.savedReport(uint32(m.run.saving.step), err), err)
}

// answersSignal reports whether an exit may be the response to a checkpoint signal.
// Many handlers save and exit 0, which cannot be told from finishing. In doubt the
// gang resumes, since a program that had finished just finishes again.
func (m *Machine) answersSignal(e Exited) bool {
	s := &m.run.signals
	switch {
	case e.OutOfMemory || e.Exit.Signal == syscall.SIGKILL:
		return false
	case s.interrupted || s.stop > 0:
		return true
	case s.periodic == 0 || e.Exit != process.Exit{}:
		return false
	case s.completed == 0: // a program that ignored several signals has finished
		return s.periodic == 1 || e.HasState
	}
	return s.completed == 1 && m.now.Sub(s.firstSavedAt) < max(minExitWindow, m.killGrace)
}

// interrupt handles an exit that answersSignal. The save goes on unless the rank crashed.
func (m *Machine) interrupt(e Exited, how string) {
	s := &m.run.signals
	message := fmt.Sprintf("rank %d %s after a checkpoint signal", m.global(e.Local), how)
	if !s.order.GetBarrier() { // this leader does not know Interrupted
		m.failRun(e.Local, runner.Error{Class: classExit, Retryable: true, Message: message})
		return
	}
	if !s.interrupted {
		s.interrupted = true
		m.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Interrupted{Interrupted: &linkpb.Interrupted{
			Gang: m.run.order.GetGang(), Attempt: m.run.order.GetAttempt(), Message: Clip(message, MaxMessageBytes),
		}}})
	}
	if m.run.saving != nil && !s.released && m.crashed(e.Exit) {
		m.abortSave(fmt.Errorf("%s, so its files may be incomplete", message))
	}
}

// crashed recognizes an uncaught exception (code 1), and a fatal signal other than ours.
func (m *Machine) crashed(exit process.Exit) bool {
	signal := syscall.Signal(exit.Code - 128) // as shells and process.Exit encode it
	return exit.Code == 1 || signal > 0 && signal != m.checkpoints.StopSignal && signal != syscall.SIGTERM
}
