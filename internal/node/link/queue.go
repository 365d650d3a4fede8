package link

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// Queue holds a keeper's reports until they are sent, in order. When it is
// full the oldest report gives way of those that a runner can make without end, then the
// newest report of any kind is refused: what a keeper must not lose it tells again after a
// reconnect.
type Queue struct {
	mu      sync.Mutex
	reports []*linkpb.KeeperReport
	limit   int
	dropped int
	closed  bool
	replay  func() []*linkpb.KeeperReport
	changed chan struct{}
}

// maxBacklog is how many progress reports a new stream starts with: those of a failover, at ten
// a second. After a long outage, older ones from every keeper would flood the leader.
const maxBacklog = 32

// errClosed says that there is nothing more to send.
var errClosed = errors.New("report queue is closed")

// NewQueue makes a queue for at most limit reports.
func NewQueue(limit int) *Queue {
	return &Queue{limit: limit, changed: make(chan struct{}, 1)}
}

// Replay sets the function that gives, after each reconnect, the reports that
// gangd may not have seen. It is called before anything else is sent.
func (q *Queue) Replay(f func() []*linkpb.KeeperReport) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.replay = f
}

// Put adds a report; it never blocks.
func (q *Queue) Put(r *linkpb.KeeperReport) {
	q.mu.Lock()
	if clocks := r.GetClocks(); clocks != nil { // it can flap for hours, and only the newest counts
		q.reports = slices.DeleteFunc(q.reports, func(old *linkpb.KeeperReport) bool {
			return old.GetClocks() != nil && old.GetClocks().GpuUuid == clocks.GpuUuid
		})
	}
	if len(q.reports) >= q.limit && !q.dropOldest() {
		q.dropped++
		q.mu.Unlock()
		return
	}
	q.reports = append(q.reports, r)
	q.mu.Unlock()
	mailbox.Notify(q.changed)
}

// answer sends a heartbeat if the order asks for one and no report is waiting.
func (q *Queue) answer(o *linkpb.KeeperOrder) {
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

// Close says that nothing is put into the queue any more.
func (q *Queue) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	mailbox.Notify(q.changed)
}

// Dropped returns how many reports were lost to the limit.
func (q *Queue) Dropped() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// givesWay reports whether a report is of what a runner says as often as it likes. The end of
// its run must not be lost for that: while the stream stands it is told once.
func givesWay(r *linkpb.KeeperReport) bool {
	return r.GetStep() != nil || r.GetStage() != nil || r.GetMissed() != nil || r.GetCheckpointProgress() != nil || r.GetActivity() != nil
}

func (q *Queue) dropOldest() bool {
	for i, r := range q.reports {
		if givesWay(r) {
			q.reports = append(q.reports[:i], q.reports[i+1:]...)
			q.dropped++
			return true
		}
	}
	return false
}

// take waits for reports and removes them. After the last one its error is errClosed.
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

// restart prepares for a new stream. It discards stale progress, and returns what must be
// sent again before the reports that wait.
func (q *Queue) restart() []*linkpb.KeeperReport {
	q.mu.Lock()
	progress := 0
	slices.Reverse(q.reports)
	q.reports = slices.DeleteFunc(q.reports, func(r *linkpb.KeeperReport) bool {
		if !givesWay(r) {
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
