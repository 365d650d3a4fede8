package machine

import (
	"slices"
	"time"
)

// leaveCause says what the limit of a leaving run comes from.
type leaveCause int

const (
	leaveForYield  leaveCause = iota // a preemption or an error
	leaveForCancel                   // late ranks are killed, but the task does not fail
)

// leaving owns the progress of a run that ends early, while its lane stays.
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

// cancelWithin applies the limit of a cancel, unless that would delay the end.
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

// extendForUploads moves the deadline once if only the blob store is slow, and reports whether it has.
func (l *leaving) extendForUploads(by time.Time) bool {
	if l.uploadsCancelled || !l.allStopped() {
		return false
	}
	l.uploadsCancelled = true
	l.by = by
	return true
}
