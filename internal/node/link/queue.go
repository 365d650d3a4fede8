package link

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// Queue holds a keeper's unsent reports, in order. When it is full, it drops the oldest progress report, because a
// runner can produce those without limit. If there is none, it drops the new report. The keeper resends its essential
// reports after a reconnect. Queue is safe for concurrent use.
type Queue struct {
	mu      sync.Mutex
	reports []*linkpb.KeeperReport
	limit   int
	dropped int
	closed  bool
	replay  func() []*linkpb.KeeperReport
	changed chan struct{}
}

// maxBacklog is the number of progress reports kept for a new stream, enough for a failover at ten per second. After
// a long outage, older reports from every keeper would flood the leader.
const maxBacklog = 32

// errClosed means that there is nothing more to send.
var errClosed = errors.New("report queue is closed")

// NewQueue returns a queue that holds at most limit reports.
func NewQueue(limit int) *Queue {
	return &Queue{limit: limit, changed: make(chan struct{}, 1)}
}

// Replay sets the function that returns the reports that gangd may have missed. It is called after each reconnect,
// before any queued report is sent.
func (q *Queue) Replay(f func() []*linkpb.KeeperReport) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.replay = f
}

// Put adds a report; it never blocks.
func (q *Queue) Put(r *linkpb.KeeperReport) {
	q.mu.Lock()
	if clocks := r.GetClocks(); clocks != nil { // throttling can flap for hours, and only the newest report matters
		q.reports = slices.DeleteFunc(q.reports, func(old *linkpb.KeeperReport) bool {
			return old.GetClocks() != nil && old.GetClocks().GpuUuid == clocks.GpuUuid
		})
	}
	if len(q.reports) >= q.limit && !q.dropOldestProgress() {
		q.dropped++
		q.mu.Unlock()
		return
	}
	q.reports = append(q.reports, r)
	q.mu.Unlock()
	mailbox.Notify(q.changed)
}

// answerProbe queues a heartbeat if the order requests a response and no report is waiting.
func (q *Queue) answerProbe(o *linkpb.KeeperOrder) {
	if o.GetLeader() == nil && (o.GetLease() == nil || o.GetLease().NoAnswer) {
		return
	}
	q.mu.Lock()
	if len(q.reports) == 0 && !q.closed {
		q.reports = append(q.reports, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Beat{Beat: &linkpb.KeeperBeat{}}})
	}
	q.mu.Unlock()
	mailbox.Notify(q.changed)
}

// Close marks the end of the reports. Reports that are already queued are still sent.
func (q *Queue) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	mailbox.Notify(q.changed)
}

// Dropped returns the number of reports dropped because the queue was full.
func (q *Queue) Dropped() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// isDroppable reports whether r is a progress report, which a runner can produce at any rate. Such reports must not
// displace the end of a run, which is sent only once per stream.
func isDroppable(r *linkpb.KeeperReport) bool {
	return r.GetStep() != nil || r.GetStage() != nil || r.GetMissed() != nil || r.GetCheckpointProgress() != nil || r.GetActivity() != nil
}

func (q *Queue) dropOldestProgress() bool {
	for i, r := range q.reports {
		if isDroppable(r) {
			q.reports = append(q.reports[:i], q.reports[i+1:]...)
			q.dropped++
			return true
		}
	}
	return false
}

// take waits for reports, and removes and returns them. It returns errClosed once the queue is closed and empty.
func (q *Queue) take(ctx context.Context) ([]*linkpb.KeeperReport, error) {
	for {
		q.mu.Lock()
		out := q.reports
		closed := q.closed
		q.reports = nil
		q.mu.Unlock()
		if len(out) > 0 {
			return out, nil
		}
		if closed {
			return nil, errClosed
		}
		select {
		case <-q.changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// prepareNewStream discards stale progress reports, and returns the reports to replay before the queued ones.
func (q *Queue) prepareNewStream() []*linkpb.KeeperReport {
	q.mu.Lock()
	progress := 0
	slices.Reverse(q.reports)
	q.reports = slices.DeleteFunc(q.reports, func(r *linkpb.KeeperReport) bool {
		if !isDroppable(r) {
			return false
		}
		progress++
		return progress > maxBacklog
	})
	slices.Reverse(q.reports)
	f := q.replay
	q.mu.Unlock()
	if f == nil {
		return nil
	}
	return f()
}
