package machine

import "github.com/gangd/gangd/internal/node/runner"

// MemberZeroEnded is the event that mpirun on member 0 can start nothing more in this lane.
type MemberZeroEnded struct{ Attempt runner.Attempt }

// rankSucceeded takes the clean exit of a rank with protocol "none". While member 0 may still start
// processes here, the rank counts as running: the run keeps its limits and checkpoints, and its
// output directory stays open.
func (m *Machine) rankSucceeded(local int) {
	r := m.run
	if len(r.order.GetRshTicket()) == 0 || r.memberZeroEnded {
		m.result(local, runner.Result{Attempt: r.attempt()})
		return
	}
	r.exitedEarly = append(r.exitedEarly, local)
	m.tell("Rank %d has finished; the lane stays open for mpirun until member 0 ends", m.global(local))
}

func (m *Machine) memberZeroEnded(e MemberZeroEnded) {
	if m.ending != nil || !m.runs(e.Attempt) || m.run.leaving != nil {
		return
	}
	r := m.run
	r.memberZeroEnded = true
	for _, local := range r.exitedEarly {
		m.rankSucceeded(local)
	}
}
