package machine

import (
	"slices"
	"time"
)

// abortCause is the source of an aborted run's time limit.
type leaveCause int

const (
	leaveForYield  leaveCause = iota // a preemption or an error
	leaveForCancel                   // late ranks are killed, but the task does not fail
)

// abort tracks a run that ends early while its lane stays open.
type leaving struct {
	cause   leaveCause
	reason  string
	limit   time.Duration
	by      time.Time
	stopped []bool // by local rank
	// uploadsCancelled is true once the deadline has been extended for cancelled uploads to end.
	uploadsCancelled bool
}

func (l *leaving) deadline() time.Time { return l.by }

func (l *leaving) rankStopped(local int) { l.stopped[local] = true }

func (l *leaving) stopAll() {
	for local := range l.stopped {
		l.stopped[local] = true
	}
}

func (l *leaving) allStopped() bool { return !slices.Contains(l.stopped, false) }

// cancelWithin applies the time limit of a cancel, unless that is later than the current deadline.
func (l *leaving) cancelWithin(now time.Time, limit time.Duration, reason string) {
	by := now.Add(limit)
	if l.uploadsCancelled || by.After(l.by) {
		return
	}
	l.cause = leaveForCancel
	l.reason = reason
	l.limit = limit
	l.by = by
}

// extendForUploads extends the deadline, at most once, if all ranks have stopped and only the blob store is slow. It
// reports whether it has done so.
func (l *leaving) extendForUploads(by time.Time) bool {
	if l.uploadsCancelled || !l.allStopped() {
		return false
	}
	l.uploadsCancelled = true
	l.by = by
	return true
}
