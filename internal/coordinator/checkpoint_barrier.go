package coordinator

import (
	"fmt"
	"slices"
	"time"
)

// A program with protocol "none" does not say when its save is complete, or which
// ranks take part. Keepers therefore report the state of their directories, and
// upload only once all of them have settled at the same time.

// lingerShare limits the wait for late files to this fraction of a grace period.
const lingerShare = 3

// KeeperSaveStatus is the state of a member's checkpoint directories.
type KeeperSaveStatus struct {
	Keeper
	Run  Run
	Step int
	// Waiting says why the save is incomplete; it is empty once the member has settled.
	Waiting         string
	Written, Exited bool
	// Linger is how long more files may still be expected.
	Linger time.Duration
}

func (KeeperSaveStatus) input() {}

// saveBarrier collects the members' status for one checkpoint.
type saveBarrier struct {
	members []*KeeperSaveStatus // nil until the member reports
	// settledAt is when all members had first settled.
	settledAt time.Time
	released  bool
}

// saveOrder returns the order for the current checkpoint.
func (g *entry) saveOrder(l *lane) SaveRun {
	s := g.saving
	order := SaveRun{To: l.keeper(), Run: g.run(), Step: s.step, Hold: s.hold}
	if b := s.barrier; b != nil {
		order.Barrier, order.Collect, order.Urgent = true, b.released, g.mustStop()
	}
	return order
}

// mustStop reports whether the attempt ends at g.grace.by, saved or not.
func (g *entry) mustStop() bool { return g.grace.is(graceDeadline) || g.grace.is(graceMaxRun) }

// adoptSave makes the checkpoint in progress the attempt's last, if a new one
// would take longer or is impossible.
func (g *entry) adoptSave() bool {
	s := g.saving
	if s == nil || s.barrier == nil || !s.barrier.released && g.interruption == "" {
		return false
	}
	s.hold = true
	return true
}

func (k *checkpointer) saveStatus(l *lane, in KeeperSaveStatus) {
	g, s := k.savingOf(in.Run, in.Step)
	if g == nil || s.barrier == nil || l.laneRun() != in.Run || l.rec.Member >= len(s.shards) {
		return
	}
	s.barrier.members[l.rec.Member] = &in
	k.advanceBarrier(g)
}

// waitingFor says what keeps the barrier closed, or returns "".
func (s *saving) waitingFor() string {
	if s == nil || s.barrier == nil || s.barrier.released {
		return ""
	}
	written := false
	for member, status := range s.barrier.members {
		switch {
		case s.shards[member] != nil: // an older keeper uploads without waiting
			written = true
		case status == nil:
			return fmt.Sprintf("member %d has not answered", member)
		case status.Waiting != "":
			return status.Waiting
		default:
			written = written || status.Written
		}
	}
	if !written {
		return "no rank has written a new file to GANGD_CHECKPOINT_DIR"
	}
	return ""
}

// advanceBarrier starts the upload once all members have settled.
func (k *checkpointer) advanceBarrier(g *entry) {
	s := g.saving
	if s == nil || s.barrier == nil || s.barrier.released {
		return
	}
	b := s.barrier
	if why := s.waitingFor(); why != "" {
		if !slices.ContainsFunc(b.members, func(m *KeeperSaveStatus) bool { return m == nil || !m.Exited }) {
			k.noteError(g, "checkpoint save failed: the program exited, and %s", why)
			k.retrySave(g)
		} else if g.rec.CheckpointError == "" && k.now.Sub(s.began) > g.spec.StallTimeout() {
			k.noteError(g, "checkpoint is still incomplete: %s", why) // endless writes count as progress
		}
		return
	}
	if b.settledAt.IsZero() {
		b.settledAt = k.now
	}
	if k.now.Before(b.settledAt.Add(g.linger())) {
		postpone(&s.by, k.now.Add(g.spec.StallTimeout()))
		return
	}
	b.released, s.doneAt = true, k.now
	for member, l := range g.lanes {
		if s.shards[member] == nil {
			k.act(g.saveOrder(l))
		}
	}
}

// linger is how long to wait for late files after all members have settled.
func (g *entry) linger() (wait time.Duration) {
	b := g.saving.barrier
	for _, status := range b.members {
		if status != nil {
			wait = max(wait, status.Linger)
		}
	}
	if g.mustStop() {
		wait = min(wait, g.grace.by.Sub(b.settledAt)/lingerShare)
	}
	return wait
}

// detail is what to append to an error about the save.
func (s *saving) detail() string {
	if why := s.waitingFor(); why != "" {
		return ": " + why
	}
	return ""
}
