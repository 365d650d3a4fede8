package keeper

import (
	"context"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
)

// StoreWaiting is the event that a run's transfer waits for the blob store or, with a nil
// Err, no longer does.
type StoreWaiting struct {
	Run *linkpb.Run
	// Result distinguishes the upload of the result from downloads before the run.
	Result bool
	Err    error
}

// awaitStore returns a context whose transfers outlast an outage of the blob store. The
// leader limits the wait by cancelling the run.
func (r *ranks) awaitStore(ctx context.Context, run *linkpb.Run, result bool) context.Context {
	return blob.WithOutageWait(ctx, func(err error) { r.post(StoreWaiting{run, result, err}) })
}

func (m *Machine) storeWaiting(e StoreWaiting) {
	if m.ending != nil {
		return
	}
	report := &linkpb.StoreWait{Gang: e.Run.GetGang(), Attempt: e.Run.GetAttempt(), Result: e.Result}
	if e.Err != nil {
		report.Error = clip(e.Err.Error(), maxMessageBytes)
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
