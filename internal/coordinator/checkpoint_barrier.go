package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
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

	// Keepers without gang.CapabilityCheckpointTrees set none of the following.

	// Signalled is true if its workers were asked to save, and HasHandler if they could have been.
	Signalled, HasHandler bool
	// Unhandled says why they cannot be asked.
	Unhandled string
	// Idle is true if no save has begun or is due. Unanswered is true if none has begun since the signal.
	Idle, Unanswered bool
	// Crash describes a rank's crash, and Warning why a resume may be incomplete.
	Crash, Warning string
	// SettledFor is how long ago its new files settled.
	SettledFor time.Duration

	// Version identifies the state of its directories.
	Version int64

	// settledAt is set on receipt.
	settledAt time.Time
}

func (KeeperSaveStatus) input() {}

// saveBarrier collects the members' status for one checkpoint.
type saveBarrier struct {
	members []*KeeperSaveStatus // nil until the member reports
	// passive is true if the order requests no signal.
	passive bool
	// settledAt is when all members had first settled, and noticedAt when the leader learned of it.
	settledAt, noticedAt time.Time
	released             bool
}

// find returns the first member that has reported a matching status, or nil.
func (b *saveBarrier) find(match func(*KeeperSaveStatus) bool) *KeeperSaveStatus {
	for _, status := range b.members {
		if status != nil && match(status) {
			return status
		}
	}
	return nil
}

// all reports whether every member has reported a matching status.
func (b *saveBarrier) all(match func(*KeeperSaveStatus) bool) bool {
	return !slices.ContainsFunc(b.members, func(status *KeeperSaveStatus) bool { return status == nil || !match(status) })
}

// saveOrder returns the order for the current checkpoint.
func (g *entry) saveOrder(l *lane) SaveRun {
	s := g.saving
	order := SaveRun{To: l.keeper(), Run: g.run(), Step: s.step, Hold: s.hold}
	if b := s.barrier; b != nil {
		order.Barrier, order.Collect, order.Urgent, order.Passive = true, b.released, g.mustStop(), b.passive
		order.SelfSaving = g.selfSaving()
		if own := g.ownCheckpoint(); own != nil {
			order.CommittedStep = own.Step
		}
		if status := b.members[l.rec.Member]; b.released && status != nil {
			order.Version = status.Version
		}
	}
	return order
}

// ownCheckpoint returns the newest checkpoint if the current attempt has saved it, or nil.
func (g *entry) ownCheckpoint() *gang.Saved {
	if s := g.rec.Newest(); s != nil && s.Attempt == g.rec.Attempt {
		return s
	}
	return nil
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
	if g == nil || s.barrier == nil || s.barrier.released || l.laneRun() != in.Run || l.rec.Member >= len(s.shards) {
		return
	}
	in.settledAt = k.now.Add(-min(in.SettledFor, k.now.Sub(g.runBegan)))
	s.barrier.members[l.rec.Member] = &in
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
	crashed := b.find(func(m *KeeperSaveStatus) bool { return m.Crash != "" })
	if crashed != nil && b.find(func(m *KeeperSaveStatus) bool { return m.Written && !m.Unanswered }) != nil {
		return crashed.Crash + " during the save, so its files may be incomplete"
	}
	skipped := b.find(func(m *KeeperSaveStatus) bool { return m.Unhandled != "" && !m.Exited })
	if skipped != nil && b.find(func(m *KeeperSaveStatus) bool { return m.Signalled && !m.Exited }) != nil {
		return skipped.Unhandled + `, but other ranks do; unless it is still starting, handle the signal on all ranks, or set signal = "none"`
	}
	return ""
}

// advanceBarrier starts the upload once all members have settled.
func (k *checkpointer) advanceBarrier(g *entry) {
	s := g.saving
	if s == nil || s.barrier == nil || s.barrier.released || k.awaitOwnSave(g) {
		return
	}
	b, why := s.barrier, s.waitingFor()
	switch inconsistency := b.inconsistency(); {
	case inconsistency != "":
		k.noteError(g, "checkpoint save failed: %s", inconsistency)
		k.retrySave(g)
	case why == "":
		k.releaseWhenQuiet(g)
	case b.all(func(m *KeeperSaveStatus) bool { return m.Exited }):
		k.noteError(g, "checkpoint save failed: the program exited, and %s", why)
		k.retrySave(g)
	case g.rec.Newest() == nil && g.rec.CheckpointWarning == "" && k.now.Sub(s.began) > firstLook:
		k.warnOfSlowFirstSave(g, why)
	case (g.rec.CheckpointError == "" || g.warnedOfNoCheckpoint()) && k.now.Sub(s.began) > g.spec.StallTimeout():
		k.noteError(g, "checkpoint is still incomplete: %s", why) // endless writes count as progress
	}
}

// releaseWhenQuiet lifts the barrier of a settled save once no more files are expected.
func (k *checkpointer) releaseWhenQuiet(g *entry) {
	s, b := g.saving, g.saving.barrier
	if b.noticedAt.IsZero() {
		b.settledAt, b.noticedAt = b.lastSettled(k.now), k.now
	}
	if k.now.Before(g.lingerUntil()) {
		postpone(&s.by, k.now.Add(g.spec.StallTimeout()))
		return
	}
	if b.unrequested() && g.allKeepers(gang.CapabilityCheckpointTrees) {
		k.noteOwnSave(g, b.lastSettled(k.now))
	}
	b.released, s.doneAt = true, k.now
	for member, l := range g.lanes {
		if s.shards[member] == nil {
			k.act(g.saveOrder(l))
		}
	}
}

// lastSettled is when the last member with new files settled, or now if none has said so.
func (b *saveBarrier) lastSettled(now time.Time) (at time.Time) {
	for _, status := range b.members {
		if status != nil && status.Written {
			postpone(&at, status.settledAt)
		}
	}
	if at.IsZero() {
		return now
	}
	return at
}

// lingerUntil is the end of the wait for late files.
func (g *entry) lingerUntil() time.Time {
	b := g.saving.barrier
	until := b.settledAt
	for _, status := range b.members {
		if status != nil {
			postpone(&until, b.settledAt.Add(status.Linger))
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
