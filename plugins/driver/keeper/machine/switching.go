package machine

import (
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

var errOtherModel = errors.New("the gang's model is not the lane's active one")

// orderedSwitch returns the unfinished switch, or nil. The lane's first load does not count.
func (m *Machine) orderedSwitch() *modelSwitch {
	if m.parking.reported == nil {
		return nil
	}
	return m.parking.models.switching
}

// preparesFor reports whether a lane without a run was opened for an attempt, or is switching for it.
func (m *Machine) preparesFor(attempt runner.Attempt) bool {
	if w := m.orderedSwitch(); w != nil {
		return AttemptOf(w.run) == attempt
	}
	return m.last == runner.Attempt{}
}

// holdsModel reports whether an idle lane's active model is that of a run. Leaders that do not
// know of parking send no model, and believe that the lane still has its first one.
func (m *Machine) holdsModel(r *linkpb.Run) bool {
	switch s := m.parking.models; {
	case s == nil:
		return true
	case r.GetModel() == "":
		return !m.parking.switched
	default:
		return s.in(modelActive).key == keyOf(r.GetModel(), r.GetPins())
	}
}

func (m *Machine) holdsPins(r *linkpb.Run) bool {
	if m.parking.switched { // holdsModel checks the model's pin
		return sameImage(m.openedFor, r)
	}
	return samePins(m.openedFor, r)
}

func sameImage(a, b *linkpb.Run) bool {
	return pinDigest(a.GetPins(), gang.PinImage) == pinDigest(b.GetPins(), gang.PinImage)
}

func (m *Machine) switchModel(order *linkpb.KeeperOrder, o *linkpb.Switch) {
	r, p := o.GetRun(), &m.parking
	if r.GetGang() != "" && AttemptOf(r) == m.last { // the run has begun since
		return
	}
	if why := m.cannotSwitch(r); why != "" {
		m.refuse(order, why)
		return
	}
	p.models.ranking = o.GetRanking()
	key := keyOf(r.GetModel(), r.GetPins())
	if w := p.models.switching; w != nil && w.key == key && AttemptOf(w.run) == AttemptOf(r) {
		return
	}
	p.switched = p.switched || key != keyOf(m.openedFor.GetModel(), m.openedFor.GetPins())
	m.state, m.openedFor, p.failed = linkpb.LaneState_LANE_STATE_LOADING, ofProcesses(r, m.gpusPerRank), nil
	if m.prefetching != nil {
		m.prefetching = nil
		m.do(DiscardPrefetch{})
	}
	m.do(BeginSwitch{m.openedFor})
	m.do(Tell{Clip(fmt.Sprintf("Switching to model %s: preparing gang %s%s", key.ref, r.GetGang(), owner(r)), MaxMessageBytes), TellBusy})
	p.models.beginSwitch(m.openedFor)
	m.advanceModels()
}

func (m *Machine) cannotSwitch(r *linkpb.Run) string {
	switch {
	case m.ending != nil:
		return "the lane is closing"
	case m.parking.reported == nil:
		return "the lane cannot switch models"
	case m.run != nil:
		return fmt.Sprintf("the lane is running %v", m.run.attempt())
	case r.GetModel() == "":
		return "the command has no model"
	case !sameImage(m.openedFor, r):
		return "the lane has another image than the gang"
	case m.openedFor.GetRunAs() != r.GetRunAs():
		return "the lane runs as another user than the gang"
	case !overridesFit(m.openedFor, r):
		return "a gang with overrides cannot share a lane"
	}
	return ""
}

func (m *Machine) switchSucceeded(w *modelSwitch) {
	first := m.parking.reported == nil
	m.reportParking()
	if first {
		m.runnerReady()
		return
	}
	m.state = linkpb.LaneState_LANE_STATE_IDLE
	report, took := m.readyReport(), m.now.Sub(w.began)
	switch w.kind {
	case switchWake:
		report.GetReady().WakeMillis = positiveMillis(m.now.Sub(w.wokenAt))
	case switchLoad:
		report.GetReady().LoadMillis = positiveMillis(took)
	}
	m.do(Report{report})
	m.tellIdle(TellIdle, "Switched to model %s in %.1f s", w.key.ref, took.Seconds())
}

func positiveMillis(d time.Duration) uint32 { return uint32(max(d.Milliseconds(), 1)) }

func (m *Machine) switchFailed(w *modelSwitch) {
	f := *w.failure
	if m.parking.reported == nil {
		m.firstLoadFailed(f)
		return
	}
	if f.err == nil && (f.class == weights.ErrorClass || f.class == gang.ClassGPUsNotFree) { // reserved for the keeper
		f.class = "runner_" + f.class
	}
	m.reportSwitchFailed(w, f.class, f.String(), f.fatal)
	reason := fmt.Sprintf("to switch to model %s: %v", w.key.ref, f)
	if f.fatal {
		e := ending{runnerFailed: true, reason: "failed " + reason}
		if f.class == runner.ClassBadModel {
			e.exit.Code = runner.ExitNotFound
		}
		m.fail(e)
		return
	}
	m.reportParking()
	m.idle(m.digest)
	m.tellIdle(TellIdle, "Failed %s", reason)
}

// firstLoadFailed ends the lane like one whose runner does not park.
func (m *Machine) firstLoadFailed(f modelFailure) {
	if f.err != nil {
		m.prepared(f.err)
	} else {
		m.failure(f.local, runner.Failure{Error: runner.Error{Class: f.class, Message: f.message}})
	}
}

func (m *Machine) reportSwitchFailed(w *modelSwitch, class, message string, closing bool) {
	m.parking.failed = &linkpb.KeeperReport{Report: &linkpb.KeeperReport_SwitchFailed{SwitchFailed: &linkpb.SwitchFailed{
		Gang: w.run.GetGang(), Attempt: w.run.GetAttempt(),
		Class: Clip(class, MaxNameBytes), Message: Clip(message, MaxMessageBytes), Closing: closing,
	}}}
	m.do(Report{m.parking.failed})
}

// interruptSwitch answers an unfinished switch if the lane closes because of its runner. Otherwise
// the model is not at fault, and LaneClosed is the answer.
func (m *Machine) interruptSwitch(e ending) {
	w := m.orderedSwitch()
	if w == nil || !e.runnerFailed || m.parking.failed != nil {
		return
	}
	class := runner.ClassLoad
	if e.exit.Code == runner.ExitNotFound {
		class = runner.ClassBadModel
	}
	m.reportSwitchFailed(w, class, e.reason, true)
}

func (m *Machine) switchTimedOut() {
	m.fail(ending{runnerFailed: true, reason: fmt.Sprintf(
		"model %s was not ready after %v; increase ready_timeout in the template's config if the weights take longer to load",
		m.orderedSwitch().key.ref, m.readyTimeout)})
}
