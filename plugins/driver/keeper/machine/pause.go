package machine

import (
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// sharedLockLimit bounds a pause during which ranks hold a shared file lock, as readers of HDF5 and LMDB do.
// That rarely blocks a successor, unlike an exclusive lock.
const sharedLockLimit = 10 * time.Minute

// pause owns the state of a run on shared storage whose lease has expired. A successor may exist,
// so only the leader can let it continue.
type pause struct {
	since  time.Time
	report *linkpb.KeeperReport // does not change
	lock   LockHeld
	// postponed are the events that need running processes. Frozen ranks cause no more.
	postponed []Event
}

func newPause(now time.Time, order *linkpb.Run) *pause {
	paused := &linkpb.Paused{Gang: order.GetGang(), Attempt: order.GetAttempt(), SinceUnixMillis: now.UnixMilli()}
	return &pause{since: now, report: &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Paused{Paused: paused}}}
}

func (p *pause) duration(now time.Time) time.Duration { return now.Sub(p.since) }

// postpone reports whether it has kept an event until the pause ends.
func (p *pause) postpone(e Event) bool {
	if !needsRunningRanks(e) {
		return false
	}
	p.postponed = append(p.postponed, e)
	return true
}

func needsRunningRanks(e Event) bool {
	switch e := e.(type) {
	case Said, Broke, Exited, MemberZeroEnded:
		return true
	case Ordered:
		return e.Order.GetSave() != nil || e.Order.GetComplete() != nil
	}
	return false
}

func (p *pause) postponedEvents() []Event { return p.postponed }

// lockHeld ignores the finding of an earlier pause.
func (p *pause) lockHeld(e LockHeld) {
	if e.PausedAt.Equal(p.since) {
		p.lock = e
	}
}

func (p *pause) lockPath() string { return p.lock.Path }

// killAt is when the ranks are killed to release their lock; zero for never.
func (p *pause) killAt() time.Time {
	if p.lock.Path == "" || p.lock.Exclusive {
		return p.lock.PausedAt
	}
	return p.since.Add(sharedLockLimit)
}
