package machine

import (
	"encoding/json"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// A gang's overrides apply to a whole lane. After its run the lane is reset and vacant, until the
// leader admits it for the next gang. That one starts as in a new lane.

// Reset is the action that removes every trace of a gang with overrides. It includes Clear.
type Reset struct{}

// resets reports whether the lane is reset after its run.
func (m *Machine) resets() bool { return m.resettable && len(m.openedFor.GetOverrides()) > 0 }

func (m *Machine) vacant() bool {
	return m.resets() && m.state == linkpb.LaneState_LANE_STATE_IDLE && m.last != runner.Attempt{}
}

// closeIfVacant answers a released leader, which skips the admission, and would only time out after a refusal.
func (m *Machine) closeIfVacant(run *linkpb.Run) bool {
	vacant := m.vacant()
	if vacant {
		m.fail(ending{reason: "the lane was not prepared for gang " + run.GetGang()})
	}
	return vacant
}

// clear removes what the current run has left.
func (m *Machine) clear() {
	if m.resets() {
		m.do(Reset{})
	} else {
		m.do(Clear{m.run.order})
	}
}

// readmit prepares an idle lane for another gang.
func (m *Machine) readmit(next *linkpb.Run) {
	before, profile := m.openedFor, profileOf(next)
	if !m.vacant() || profile == "" || profile != profileOf(before) || !samePins(before, next) ||
		before.GetTenant() != next.GetTenant() || before.GetRunAs() != next.GetRunAs() {
		m.fail(ending{reason: "the lane cannot be reused for gang " + next.GetGang()})
		return
	}
	m.state, m.admittedAt, m.openedFor = linkpb.LaneState_LANE_STATE_LOADING, m.now, ofProcesses(next, m.gpusPerRank)
	m.last, m.submission, m.critical, m.storeWait = runner.Attempt{}, "", nil, nil
	m.do(Tell{"Preparing gang " + next.GetGang() + owner(next), TellIdle})
	m.do(Prepare{For: m.openedFor, Again: true})
}

func profileOf(run *linkpb.Run) gang.Profile {
	var o gang.Overrides
	if json.Unmarshal(run.GetOverrides(), &o) != nil {
		return ""
	}
	return o.Profile()
}
