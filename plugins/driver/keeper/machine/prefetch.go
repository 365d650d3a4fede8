package machine

import (
	"errors"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// Before a gang runs, all of its lanes download its checkpoint and inputs at the same time. A lane
// stays idle meanwhile, and the Run order that follows finds the files in place.

type (
	// Prefetch is the action that downloads the checkpoint of a coming run. Answered by Prefetched.
	Prefetch Dispatch
	// DiscardPrefetch is the action that cancels that download and deletes its files.
	DiscardPrefetch struct{}
	// Prefetched is the event that the download has ended.
	Prefetched struct {
		Run *linkpb.Run
		Err error
	}
)

func (m *Machine) prefetch(run *linkpb.Run) {
	if m.state != linkpb.LaneState_LANE_STATE_IDLE || m.closeIfVacant(run) {
		return
	}
	if why := checkWorld(run, m.ranks, m.gpusPerRank); why != "" {
		m.reportPrefetch(run, errors.New(why))
		return
	}
	if !m.holdsModel(run) { // the checkpoint would be checked against the wrong digest
		m.reportPrefetch(run, errOtherModel)
		return
	}
	m.prefetching = ofProcesses(run, m.gpusPerRank)
	m.do(Prefetch{m.prefetching, m.digest, m.resumeShards})
}

func (m *Machine) prefetched(e Prefetched) {
	if e.Run == m.prefetching && m.ending == nil {
		m.reportPrefetch(e.Run, e.Err)
	}
}

// reportPrefetch needs no replay: the leader repeats its order after a reconnect.
func (m *Machine) reportPrefetch(run *linkpb.Run, err error) {
	report := &linkpb.Prefetched{Gang: run.GetGang(), Attempt: run.GetAttempt()}
	if err != nil {
		report.Error, report.Unusable = Clip(err.Error(), MaxMessageBytes), errors.Is(err, checkpoint.ErrUnusable)
		report.Damaged = errors.Is(err, blob.ErrDamaged) || errors.Is(err, blob.ErrNotFound)
		report.BadInput = errors.Is(err, ErrInput)
	}
	m.do(Report{&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Prefetched{Prefetched: report}}})
}

func (m *Machine) discardPrefetch(y *linkpb.Yield) {
	if m.prefetching != nil && AttemptOf(m.prefetching) == AttemptOf(y) {
		m.prefetching = nil
		m.do(DiscardPrefetch{})
	}
}
