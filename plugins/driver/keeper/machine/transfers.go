package machine

import "github.com/gangd/gangd/internal/node/link/linkpb"

// CheckpointProgressed is the event that checkpoint data was written, uploaded or downloaded.
type CheckpointProgressed struct{}

func (m *Machine) checkpointProgressed() {
	run := m.prefetching
	if m.run != nil {
		run = m.run.order
	}
	if run != nil && m.ending == nil {
		report := &linkpb.CheckpointProgress{Gang: run.GetGang(), Attempt: run.GetAttempt()}
		m.do(Report{&linkpb.KeeperReport{Report: &linkpb.KeeperReport_CheckpointProgress{CheckpointProgress: report}}})
	}
}

// StoreWaiting is the event that a run's transfer waits for the blob store or, with a nil
// Err, no longer does.
type StoreWaiting struct {
	Run *linkpb.Run
	// Result distinguishes the upload of the result from downloads before the run.
	Result bool
	Err    error
}

func (m *Machine) storeWaiting(e StoreWaiting) {
	if m.ending != nil {
		return
	}
	report := &linkpb.StoreWait{Gang: e.Run.GetGang(), Attempt: e.Run.GetAttempt(), Result: e.Result}
	if e.Err != nil {
		report.Error = Clip(e.Err.Error(), MaxMessageBytes)
		if m.storeWait.GetStoreWait().GetError() == "" {
			m.tell("Gang %s attempt %d is waiting for the blob store: %v", report.Gang, report.Attempt, e.Err)
		}
	}
	if m.state == linkpb.LaneState_LANE_STATE_LOADING {
		m.admittedAt = m.now // the wait does not count against ready_timeout
	}
	m.storeWait = &linkpb.KeeperReport{Report: &linkpb.KeeperReport_StoreWait{StoreWait: report}}
	m.do(Report{m.storeWait})
}
