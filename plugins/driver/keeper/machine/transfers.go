package machine

import (
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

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

// Active is the event that a program with protocol "none" has printed, or changed its checkpoint directory.
type Active struct {
	Attempt runner.Attempt
	// LastLine is the lane's latest output, of the rank Local.
	Local    int
	LastLine string
	// Storing is set while its result is being uploaded.
	Storing bool
}

func (m *Machine) active(e Active) {
	if !m.runs(e.Attempt) || m.ending != nil {
		return
	}
	report := &linkpb.Activity{Gang: e.Attempt.Gang, Attempt: uint32(e.Attempt.Number), Rank: m.global(e.Local), LastLine: e.LastLine, Storing: e.Storing}
	m.run.stage = &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Activity{Activity: report}}
	m.do(Report{m.run.stage})
}

// StoreWaiting is the event that a run's transfer waits for the blob store or, with a nil
// Err, no longer does.
type StoreWaiting struct {
	Run *linkpb.Run
	// Result distinguishes the upload of the result from downloads before the run.
	Result bool
	// Locked means that it waits for the lock of a shared checkpoint directory instead or, with Result, for a flush.
	Locked bool
	Err    error
}

func (m *Machine) storeWaiting(e StoreWaiting) {
	if m.ending != nil {
		return
	}
	report := &linkpb.StoreWait{Gang: e.Run.GetGang(), Attempt: e.Run.GetAttempt(), Result: e.Result, Locked: e.Locked}
	if e.Err != nil {
		report.Error = Clip(e.Err.Error(), MaxMessageBytes)
		if m.storeWait.GetStoreWait().GetError() == "" {
			resource := "the blob store"
			if e.Locked && e.Result {
				resource = "a flush to shared storage"
			} else if e.Locked {
				resource = "its checkpoint_dir"
			}
			m.tell("Gang %s attempt %d is waiting for %s: %v", report.Gang, report.Attempt, resource, e.Err)
		}
	}
	if m.state == linkpb.LaneState_LANE_STATE_LOADING {
		m.admittedAt = m.now // the wait does not count against ready_timeout
	}
	m.storeWait = &linkpb.KeeperReport{Report: &linkpb.KeeperReport_StoreWait{StoreWait: report}}
	m.do(Report{m.storeWait})
}
