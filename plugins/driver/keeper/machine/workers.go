package machine

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/process"
)

// worker is the state of any other member in a gang that ends with member 0. A head often disconnects
// its workers before it exits, so only time tells their resulting failure from a crash in mid-run.
type worker struct {
	failure *Exited       // the first, which is not reported yet
	since   time.Time     // when the wait for member 0 began
	grace   time.Duration // set once member 0 has succeeded
}

// LogExit is the action that records a withheld failure in the gang's log.
type LogExit struct{ Exited }

func (r *run) memberZeroWait() time.Duration {
	return time.Duration(r.order.GetMemberZeroWaitMillis()) * time.Millisecond
}

// announceSuccess precedes member 0's upload, which may take longer than the workers wait.
func (m *Machine) announceSuccess() {
	if o := m.run.order; o.GetMember() == 0 && m.run.memberZeroWait() > 0 {
		m.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_RanksDone{RanksDone: &linkpb.RunRef{Gang: o.GetGang(), Attempt: o.GetAttempt()}}})
	}
}

// excuse reports whether a worker's exit is ignored or withheld.
func (m *Machine) excuse(e Exited) bool {
	r := m.run
	switch {
	case r == nil || r.order.GetMember() == 0 || r.memberZeroWait() == 0:
		return false
	case r.whole():
	case e.Exit == process.Exit{} || e.OutOfMemory || m.answersSignal(e):
		return false
	case r.worker.failure == nil:
		r.worker = worker{failure: &e, since: m.now}
		m.do(LogExit{e})
		m.giveUp() // the rank may have left half a save
		m.tell("Rank %d %s; the attempt fails unless member 0 succeeds within %v (finish_timeout)", m.global(e.Local), e.Exit, r.memberZeroWait())
	}
	return true
}

// releaseFailure reports a withheld failure once the wait is over. The leader's renewals drive it,
// because without a leader the keeper cannot hear of member 0.
func (m *Machine) releaseFailure() {
	r := m.run
	if r == nil || r.worker.failure == nil || m.ending != nil || r.leaving != nil || m.contact.leaderAt.Sub(r.worker.since) < r.memberZeroWait() {
		return
	}
	e := *r.worker.failure
	r.worker.failure = nil
	m.exited(e, fmt.Sprintf(", and member 0 was still running %v later (finish_timeout)", r.memberZeroWait()))
}

// complete ends a worker's run as a success. Storing its output stops the ranks first.
func (m *Machine) complete(a runner.Attempt) {
	r := m.run
	if m.ending != nil || !m.runs(a) || !r.accepted || r.leaving != nil || r.whole() {
		return
	}
	m.tell("Member 0 has succeeded; stopping member %d", r.order.GetMember())
	r.worker = worker{grace: m.stopGrace()}
	for local, result := range r.results {
		if result == nil {
			m.result(local, runner.Result{Attempt: a})
		}
	}
}
