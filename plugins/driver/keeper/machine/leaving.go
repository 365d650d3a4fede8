package machine

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// leaveTimeout is how long ranks that are told to end a run may take. One that waits
// for a peer that is gone may not hear of it.
const leaveTimeout = 2 * time.Second

// maxStepWait bounds stepWait, well below the minute after which the leader abandons a lane.
const maxStepWait = 40 * time.Second

// stepWait is added to leaveTimeout, because a rank in native code or behind queued GPU
// kernels may not notice a cancel until its step ends, or until it has connected to its peers.
func (m *Machine) stepWait() time.Duration {
	millis := 2 * m.stepMillis
	if slices.Contains(m.run.steps, 0) {
		millis = max(millis, m.startMillis)
	}
	return time.Duration(min(millis, float64(maxStepWait.Milliseconds()))) * time.Millisecond
}

// leaving is a run that ends before its end, while its lane stays.
type leaving struct {
	reason string
	limit  time.Duration
	by     time.Time
	out    []bool // ranks that do nothing for it any more, by local number
	gaveUp bool   // on all that is on its way to the blob store
	prompt bool   // the limit is that of a cancel
}

// yield has a run end, and keeps the lane.
func (m *Machine) yield(order *linkpb.KeeperOrder, y *linkpb.Yield) {
	attempt := AttemptOf(y)
	if !m.runs(attempt) {
		m.refuse(order, fmt.Sprintf("the lane is not running %v", attempt))
		return
	}
	switch {
	case m.ending != nil:
	case m.paused(), m.resets() && (m.run.whole() || !m.run.accepted): // such a lane is not worth waiting for a transfer
		m.terminate(y.GetReason())
	case y.GetWithinMillis() > 0:
		m.yieldWithin(cmp.Or(m.stopTimeout, time.Duration(y.GetWithinMillis())*time.Millisecond), y.GetReason())
	case !m.run.whole(): // else it ends soon by itself
		m.leave(y.GetReason())
	}
}

// leaveWithoutPeer ends a run that lost a peer. Its ranks are not to blame, and can run others.
func (m *Machine) leaveWithoutPeer() {
	first := m.run.peerLost[0]
	e := m.reportError(first.local, first.err)
	m.leave(fmt.Sprintf("rank %d failed (%s): %s", m.global(first.local), e.Class, e.Message))
}

// leave ends the run and keeps the lane. The finished ranks have ended it already.
func (m *Machine) leave(reason string, finished ...int) {
	r := m.run
	if r.leaving != nil {
		return
	}
	m.beginLeaving(reason)
	for _, local := range finished {
		r.leaving.out[local] = true
	}
	if r.accepted { // else it is told as soon as the order to run has reached it
		m.sendOut()
	}
}

func (m *Machine) beginLeaving(reason string) {
	limit := max(m.stopTimeout, m.stopGrace()+m.stepWait()+leaveTimeout) // a shorter one could abandon a checkpoint's upload
	m.run.leaving = &leaving{reason: reason, limit: limit, by: m.now.Add(limit), out: make([]bool, m.ranks)}
}

// sendOut tells all ranks to end the run.
func (m *Machine) sendOut() {
	r := m.run
	if !m.resident {
		m.giveUp()
		m.do(Sweep{Run: r.order, Grace: m.stopGrace()})
		return
	}
	m.do(Dismiss{r.attempt()})
	m.giveUp()
	for _, b := range r.peerLost {
		r.leaving.out[b.local] = true
	}
	for local, result := range r.results {
		r.leaving.out[local] = r.leaving.out[local] || result != nil
	}
	m.left()
}

// overdue: the run has not ended in time. Where its ranks have ended it, only the blob store
// is slow: what goes there is given up, and the lane stays.
func (m *Machine) overdue() {
	l := m.run.leaving
	if !slices.Contains(l.out, false) && !l.gaveUp {
		l.gaveUp, l.by = true, m.now.Add(leaveTimeout)
		m.do(GiveUp{Commits: true})
		return
	}
	m.killLateRanks()
}

// out: a rank has ended the run.
func (m *Machine) out(local int) {
	m.run.leaving.out[local] = true
	m.left()
}

// swept: the processes of a run whose ranks do not stay are gone.
func (m *Machine) swept(e Swept) {
	if m.ending != nil || !m.runs(e.Attempt) || m.run.leaving == nil {
		return
	}
	if e.Err != nil {
		m.fail(ending{outcome: linkpb.Outcome_OUTCOME_CANCELLED, reason: e.Err.Error()})
		return
	}
	for local := range m.run.leaving.out {
		m.run.leaving.out[local] = true
	}
	m.left()
}

// left: once no rank does anything for the run, and nothing of it is being saved, the
// lane is idle. It closes if one of its ranks has exited.
func (m *Machine) left() {
	r := m.run
	if slices.Contains(r.leaving.out, false) || r.moving > 0 || r.storing {
		return
	}
	m.clear()
	m.tellIdle(TellAlways, "Gang %s attempt %d left the lane: %s", r.order.GetGang(), r.order.GetAttempt(), r.leaving.reason)
	m.ended(linkpb.Outcome_OUTCOME_YIELDED, !m.resident, r.leaving.reason, r.departed != "")
	m.state = linkpb.LaneState_LANE_STATE_IDLE
	if r.departed != "" {
		m.fail(ending{runnerFailed: true, reason: r.departed})
	}
}
