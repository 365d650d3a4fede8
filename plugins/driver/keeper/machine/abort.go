package machine

import (
	"slices"
	"time"
)

// abortCause is the source of an aborted run's time limit.
type abortCause int

const (
	abortForYield  abortCause = iota // a preemption or an error
	abortForCancel                   // late ranks are killed, but the task does not fail
)

// abort tracks a run that ends early while its lane stays open.
type abort struct {
	cause      abortCause
	reason     string
	limit      time.Duration
	deadlineAt time.Time
	stopped    []bool // by local rank
	// uploadsCancelled is true once the deadline has been extended for cancelled uploads to end.
	uploadsCancelled bool
}

func (l *abort) deadline() time.Time { return l.deadlineAt }

func (l *abort) rankStopped(local int) { l.stopped[local] = true }

func (l *abort) stopAll() {
	for local := range l.stopped {
		l.stopped[local] = true
	}
}

func (l *abort) allStopped() bool { return !slices.Contains(l.stopped, false) }

// cancelWithin applies the time limit of a cancel, unless that is later than the current deadline.
func (l *abort) cancelWithin(now time.Time, limit time.Duration, reason string) {
	by := now.Add(limit)
	if l.uploadsCancelled || by.After(l.deadlineAt) {
		return
	}
	l.cause = abortForCancel
	l.reason = reason
	l.limit = limit
	l.deadlineAt = by
}

// extendForUploads extends the deadline, at most once, if all ranks have stopped and only the blob store is slow. It
// reports whether it has done so.
func (l *abort) extendForUploads(by time.Time) bool {
	if l.uploadsCancelled || !l.allStopped() {
		return false
	}
	l.uploadsCancelled = true
	l.deadlineAt = by
	return true
}
