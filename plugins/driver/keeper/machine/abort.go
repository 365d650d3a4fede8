package machine

import (
	"slices"
	"time"
)

// abortCause is why a run is being aborted. It decides how the lane closes if the ranks miss the deadline.
type abortCause int

const (
	abortForYield  abortCause = iota // a preemption or an error; if the ranks miss the deadline, the task fails
	abortForCancel                   // a cancellation; if the ranks miss the deadline, they are killed but the task does not fail
)

// abort tracks a run that ends early while its lane stays open.
type abort struct {
	cause      abortCause
	message    string
	limit      time.Duration
	deadlineAt time.Time
	stopped    []bool // indexed by local rank
	// extended is true once extendForUploads has moved the deadline. The stopper cancels the uploads at that moment,
	// and the extra time lets them end.
	extended bool
}

func (a *abort) deadline() time.Time { return a.deadlineAt }

func (a *abort) markStopped(local int) { a.stopped[local] = true }

func (a *abort) markAllStopped() {
	for local := range a.stopped {
		a.stopped[local] = true
	}
}

func (a *abort) allStopped() bool { return !slices.Contains(a.stopped, false) }

// cancelWithin turns the abort into a cancellation with the given time limit. It does nothing if that would postpone
// the deadline, or if the deadline has been extended.
func (a *abort) cancelWithin(now time.Time, limit time.Duration, reason string) {
	newDeadline := now.Add(limit)
	if a.extended || newDeadline.After(a.deadlineAt) {
		return
	}
	a.cause = abortForCancel
	a.message = reason
	a.limit = limit
	a.deadlineAt = newDeadline
}

// extendForUploads moves the deadline to newDeadline if all ranks have stopped and only the blob store is slow. It
// does so at most once, and reports whether it did.
func (a *abort) extendForUploads(newDeadline time.Time) bool {
	if a.extended || !a.allStopped() {
		return false
	}
	a.extended = true
	a.deadlineAt = newDeadline
	return true
}
