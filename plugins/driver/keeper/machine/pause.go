package machine

import (
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// sharedLockLimit limits a pause during which ranks hold a shared file lock, as readers of HDF5 and LMDB do. Unlike
// an exclusive lock, a shared lock rarely blocks the gang's next attempt.
const sharedLockLimit = 10 * time.Minute

// pause holds the state of a run that was frozen because it writes shared storage and its lease has expired. The
// leader may already have started another attempt, so only the leader can let the run continue.
type pause struct {
	since  time.Time
	report *linkpb.KeeperReport // does not change
	lock   LockHeld
	// postponed holds the events that need running processes. It cannot keep growing, because frozen ranks cause no
	// more events.
	postponed []Event
}

func newPause(now time.Time, order *linkpb.Run) *pause {
	paused := &linkpb.Paused{Gang: order.GetGang(), Attempt: order.GetAttempt(), SinceUnixMillis: now.UnixMilli()}
	return &pause{since: now, report: &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Paused{Paused: paused}}}
}

func (p *pause) duration(now time.Time) time.Duration { return now.Sub(p.since) }

// postpone buffers an event that must wait until the pause ends, and reports whether it has done so.
func (p *pause) postpone(e Event) bool {
	if !needsRunningRanks(e) {
		return false
	}
	p.postponed = append(p.postponed, e)
	return true
}

func needsRunningRanks(e Event) bool {
	switch e := e.(type) {
	case RankMessage, ConnectionFailed, Exited, SetupFailed, MemberZeroEnded:
		return true
	case Ordered:
		return e.Order.GetSave() != nil || e.Order.GetComplete() != nil
	}
	return false
}

func (p *pause) postponedEvents() []Event { return p.postponed }

// lockHeld records a file lock. It ignores an event that belongs to an earlier pause.
func (p *pause) lockHeld(e LockHeld) {
	if e.PausedAt.Equal(p.since) {
		p.lock = e
	}
}

func (p *pause) lockPath() string { return p.lock.Path }

// killAt returns when the ranks are killed to release their lock, or the zero time if they are not.
func (p *pause) killAt() time.Time {
	if p.lock.Path == "" || p.lock.Exclusive {
		return p.lock.PausedAt
	}
	return p.since.Add(sharedLockLimit)
}
