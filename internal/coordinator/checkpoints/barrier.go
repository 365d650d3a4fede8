package checkpoints

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// A program with protocol "none" does not say when its save is complete, or which
// ranks take part. Keepers therefore report the state of their directories, and
// upload only once all of them have settled at the same time.

// lingerShare limits the wait for late files to this fraction of a grace period.
const lingerShare = 3

// saveBarrier collects the members' status for one checkpoint.
type saveBarrier struct {
	members []*memberStatus // nil until the member reports
	// passive is true if the order requests no signal.
	passive bool
	// settledAt is when all members had first settled, and noticedAt when the leader learned of it.
	settledAt, noticedAt time.Time
	released             bool
}

type memberStatus struct {
	msg.KeeperSaveStatus
	settledAt time.Time
}

// find returns the first member that has reported a matching status, or nil.
func (b *saveBarrier) find(match func(*memberStatus) bool) *memberStatus {
	for _, status := range b.members {
		if status != nil && match(status) {
			return status
		}
	}
	return nil
}

// all reports whether every member has reported a matching status.
func (b *saveBarrier) all(match func(*memberStatus) bool) bool {
	return !slices.ContainsFunc(b.members, func(status *memberStatus) bool { return status == nil || !match(status) })
}

// saveOrder returns the order for the current checkpoint.
func (g *tracked) saveOrder(l *lanes.Lane) msg.SaveRun {
	s := g.saving
	order := msg.SaveRun{To: l.Keeper(), Run: g.Run(), Step: s.step, Hold: s.hold}
	if b := s.barrier; b != nil {
		order.Barrier, order.Collect, order.Urgent, order.Passive = true, b.released, g.mustStop(), b.passive
		order.SelfSaving = g.selfSaving()
		if own := g.OwnCheckpoint(); own != nil {
			order.CommittedStep = own.Step
		}
		if status := b.members[l.Member()]; b.released && status != nil {
			order.Version = status.Version
		}
	}
	return order
}

// mustStop reports whether the attempt ends at g.grace.by, saved or not.
func (g *tracked) mustStop() bool { return g.grace.is(graceDeadline) || g.grace.is(graceMaxRun) }

// adoptSave makes the checkpoint in progress the attempt's last, if a new one
// would take longer or is impossible.
func (g *tracked) adoptSave() bool {
	s := g.saving
	if s == nil || s.barrier == nil || !s.barrier.released && g.interruption == "" {
		return false
	}
	s.hold = true
	return true
}

// SaveStatus applies a member's report to the barrier.
func (k *Manager) SaveStatus(l *lanes.Lane, in msg.KeeperSaveStatus) {
	g, s := k.savingOf(in.Run, in.Step)
	if g == nil || s.barrier == nil || s.barrier.released || l.Run() != in.Run || l.Member() >= len(s.shards) {
		return
	}
	s.barrier.members[l.Member()] = &memberStatus{in, k.step.Now().Add(-min(in.SettledFor, k.step.Now().Sub(g.RunBegan())))}
	k.noteWarning(g)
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

// inconsistency says why the members' files may be of different saves, or returns "".
func (b *saveBarrier) inconsistency() string {
	crashed := b.find(func(m *memberStatus) bool { return m.Crash != "" })
	if crashed != nil && b.find(func(m *memberStatus) bool { return m.Written && !m.Unanswered }) != nil {
		return crashed.Crash + " during the save, so its files may be incomplete"
	}
	skipped := b.find(func(m *memberStatus) bool { return m.Unhandled != "" && !m.Exited })
	if skipped != nil && b.find(func(m *memberStatus) bool { return m.Signalled && !m.Exited }) != nil {
		return skipped.Unhandled + `, but other ranks do; unless it is still starting, handle the signal on all ranks, or set signal = "none"`
	}
	return ""
}

// advanceBarrier starts the upload once all members have settled.
func (k *Manager) advanceBarrier(g *tracked) {
	s := g.saving
	if s == nil || s.barrier == nil || s.barrier.released || k.awaitOwnSave(g) {
		return
	}
	b, why := s.barrier, s.waitingFor()
	switch inconsistency := b.inconsistency(); {
	case inconsistency != "":
		k.gangs.CheckpointFailed(g.Gang, "checkpoint save failed: %s", inconsistency)
		k.retrySave(g)
	case why == "":
		k.releaseWhenQuiet(g)
	case b.all(func(m *memberStatus) bool { return m.Exited }):
		k.gangs.CheckpointFailed(g.Gang, "checkpoint save failed: the program exited, and %s", why)
		k.retrySave(g)
	case g.Newest() == nil && g.CheckpointWarning() == "" && k.step.Now().Sub(s.began) > firstLook:
		k.warnOfSlowFirstSave(g, why)
	case (g.CheckpointError() == "" || g.warnedOfNoCheckpoint()) && k.step.Now().Sub(s.began) > g.Spec().StallTimeout():
		k.gangs.CheckpointFailed(g.Gang, "checkpoint is still incomplete: %s", why) // endless writes count as progress
	}
}

// releaseWhenQuiet lifts the barrier of a settled save once no more files are expected.
func (k *Manager) releaseWhenQuiet(g *tracked) {
	s, b := g.saving, g.saving.barrier
	if b.noticedAt.IsZero() {
		b.settledAt, b.noticedAt = b.lastSettled(k.step.Now()), k.step.Now()
	}
	if k.step.Now().Before(g.lingerUntil()) {
		step.Postpone(&s.by, k.step.Now().Add(g.Spec().StallTimeout()))
		return
	}
	if b.unrequested() && g.AllKeepers(gang.CapabilityCheckpointTrees) {
		k.noteOwnSave(g, b.lastSettled(k.step.Now()))
	}
	b.released, s.doneAt = true, k.step.Now()
	for member, l := range g.Lanes() {
		if s.shards[member] == nil {
			k.step.Act(g.saveOrder(l))
		}
	}
}

// lastSettled is when the last member with new files settled, or now if none has said so.
func (b *saveBarrier) lastSettled(now time.Time) (at time.Time) {
	for _, status := range b.members {
		if status != nil && status.Written {
			step.Postpone(&at, status.settledAt)
		}
	}
	return cmp.Or(at, now)
}

// lingerUntil is the end of the wait for late files.
func (g *tracked) lingerUntil() time.Time {
	b := g.saving.barrier
	until := b.settledAt
	for _, status := range b.members {
		if status != nil {
			step.Postpone(&until, b.settledAt.Add(status.Linger))
		}
	}
	if g.mustStop() {
		if limit := b.noticedAt.Add(g.grace.by.Sub(b.noticedAt) / lingerShare); limit.Before(until) {
			return limit
		}
	}
	return until
}

// detail is what to append to an error about the save.
func (s *saving) detail() string {
	if why := s.waitingFor(); why != "" {
		return ": " + why
	}
	return ""
}
