package machine

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// A gang that is cancelled or refused leaves its lane warm, so that a tenant cannot force reloads.

// survives reports whether the lane can serve other gangs after an error of its run.
func (m *Machine) survives(e runner.Error) bool {
	return m.resident && !m.run.order.GetSingleUse() && e.IsRefusal()
}

// noteRetirement has the lane close after the run, if a rank's last message asks for that.
func (m *Machine) noteRetirement(local int, a runner.Attempt, retire bool) {
	if retire && m.runs(a) {
		m.run.departed = fmt.Sprintf("rank %d cannot serve another gang", m.global(local))
	}
}

// refuseRun fails the run with an error that the lane survives. The rank has ended the run.
func (m *Machine) refuseRun(local int, e runner.Error) {
	e = m.reportError(local, e)
	m.leave(fmt.Sprintf("rank %d failed (%s): %s", m.global(local), e.Class, e.Message), local)
}

// refuseInput fails a run that no rank has been given, and that may have been told to yield meanwhile.
func (m *Machine) refuseInput(e runner.Error) {
	r := m.run
	e = m.reportError(0, e)
	m.beginLeaving(fmt.Sprintf("rank %d failed (%s): %s", m.global(0), e.Class, e.Message))
	for local := range r.leaving.out {
		r.leaving.out[local] = true
	}
	if m.replayEarly(r); m.ending == nil && m.run == r { // a rank may have exited during the download
		m.left()
	}
}

// failedWhileLeaving takes a rank's last message about a run that is ending. An error that the
// stop does not explain closes the lane once the other ranks have stopped.
func (m *Machine) failedWhileLeaving(local int, e runner.Error) {
	switch {
	case e.Class == runner.ClassPeerLost:
		m.losePeer(local, e)
	case e.Class != runner.ClassCancelled && !e.IsRefusal():
		m.run.departed = fmt.Sprintf("rank %d failed (%s) while its run was stopping", m.global(local), Clip(e.Class, MaxNameBytes))
	}
	m.out(local)
}

// yieldWithin ends the run, and kills the ranks unless all have stopped within the limit. It can
// only shorten an earlier yield.
func (m *Machine) yieldWithin(limit time.Duration, reason string) {
	r := m.run
	if !m.resident { // such ranks cannot acknowledge, and hold no weights
		m.terminate(reason)
		return
	}
	if r.storing {
		m.do(GiveUp{Commits: true})
	}
	if m.leave(reason); m.run != r {
		return
	}
	if l, by := r.leaving, m.now.Add(limit); !l.gaveUp && !by.After(l.by) {
		l.reason, l.limit, l.by, l.prompt = reason, limit, by, true
	}
}

// killLateRanks closes the lane. After a cancel that is no failure of its task.
func (m *Machine) killLateRanks() {
	l := m.run.leaving
	reason := fmt.Sprintf("%s; its ranks did not stop within %v", l.reason, l.limit)
	if m.resident {
		reason += " (stop_timeout)"
	}
	if l.prompt {
		m.terminate(reason)
		return
	}
	m.fail(ending{outcome: linkpb.Outcome_OUTCOME_CANCELLED, reason: reason})
}
