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
	"github.com/gangd/gangd/internal/gang/saves"
)

// A program with protocol "none", also called an ordinary program, reports neither when its save is complete nor which
// ranks take part. Keepers therefore report the state of their checkpoint directories, and wait at a barrier. The
// leader releases the barrier once package saves recognizes one complete save in those reports. Only then do the
// keepers upload the files.
//
// A member has "settled" when none of its files has changed for the settle time.

// saveBarrier collects the members' status for one checkpoint.
type saveBarrier struct {
	members []*memberStatus // indexed by member; an entry is nil until that member reports
	// passive is true if the checkpoint sends no signal, and only collects a save that the program makes on its own.
	passive bool
	// probing is true if no signal is sent, even if one is due, because the members must first report whether they handle it.
	probing bool
	// verdict is the evaluation of the members' latest reports. It is nil until all members have settled.
	verdict *saves.Verdict
	// occasion is the occasion for which the verdict was computed.
	occasion saves.Occasion
	// quietFrom is when the verdict's quiet period began, which is the time of the latest write.
	quietFrom time.Time
	// urgentQuiet is the quiet period that the save would need if the gang were being preempted.
	urgentQuiet time.Duration
	released    bool
	// local is true if the barrier was released for a save that stays on the nodes' disks.
	local bool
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
	order := msg.SaveRun{To: l.Keeper(), Run: g.Run(), Step: s.step, Hold: s.isLast}
	if b := s.barrier; b != nil {
		order.Barrier = true
		order.Collect = b.released
		order.Urgent = g.mustStop()
		order.Passive = b.passive || b.probing
		order.SelfSaving = g.selfSaving()
		order.WithheldSignals = g.FatalSignals()
		order.Local = b.local
		if ownCheckpoint := g.OwnCheckpoint(); ownCheckpoint != nil {
			order.CommittedStep = ownCheckpoint.Step
		}
		if status := b.members[l.Member()]; b.released && status != nil {
			order.Version = status.Version
		}
	}
	return order
}

// mustStop reports whether the attempt ends at the deadline of its grace period, whether or not it has saved.
func (g *tracked) mustStop() bool { return g.grace.is(graceDeadline) || g.grace.is(graceMaxRun) }

// adoptSave makes the checkpoint in progress the attempt's last checkpoint, and reports whether it did. It does so if
// a new checkpoint would take longer, or is impossible. It does not adopt an upload in progress if the attempt may
// save locally, because a local save is faster.
func (g *tracked) adoptSave() bool {
	s := g.saving
	if s == nil || s.barrier == nil || !s.barrier.released && g.interruption == "" {
		return false
	}
	if s.barrier.released && s.barrier.local != g.savesLocally() {
		return false
	}
	s.isLast = true
	return true
}

// SaveStatus applies a member's report of its checkpoint directories to the barrier.
func (m *Manager) SaveStatus(l *lanes.Lane, in msg.KeeperSaveStatus) {
	g, s := m.savingOf(in.Run, in.Step)
	if g == nil || s.barrier == nil || s.barrier.released || l.Run() != in.Run || l.Member() >= len(s.shards) {
		return
	}
	s.barrier.members[l.Member()] = &memberStatus{in, m.step.Now().Add(-min(in.SettledFor, m.step.Now().Sub(g.RunBegan())))}
	g.updateVerdict()
	m.updateWarning(g)
	m.advanceBarrier(g)
}

// waitingFor returns why the barrier cannot be released. It returns "" if there is no closed barrier, or if only the
// quiet period remains.
func (s *saving) waitingFor() string {
	switch {
	case s == nil || s.barrier == nil || s.barrier.released:
		return ""
	case s.barrier.verdict != nil:
		return s.barrier.verdict.Incomplete
	}
	return s.unsettledReason()
}

const nothingWritten = "no rank has written a new file to GANGD_CHECKPOINT_DIR"

// ignoredSIGTERM reports whether a program that saves on its own schedule has started no last save, after a SIGTERM
// that gangd sent only in case the program would save. That is not an error, because PyTorch Lightning handles
// SIGTERM without saving.
func (g *tracked) ignoredSIGTERM() bool {
	requested := g.handlersReady || g.Spec().CheckpointOptions().StopSignal != ""
	return g.NewestCheckpoint() != nil && !requested && g.saving.waitingFor() == nothingWritten
}

// unsettledReason returns why the members' reports cannot be evaluated yet, or "".
func (s *saving) unsettledReason() string {
	written := false
	for member, status := range s.barrier.members {
		switch {
		case status == nil:
			return fmt.Sprintf("member %d has not answered", member)
		case status.Waiting != "":
			return status.Waiting
		default:
			written = written || status.Written
		}
	}
	if !written {
		return nothingWritten
	}
	return ""
}

// inconsistency returns why the members' files may belong to different saves, or "".
func (b *saveBarrier) inconsistency() string {
	crashed := b.find(func(status *memberStatus) bool { return status.Crash != "" })
	if crashed != nil && b.find(func(status *memberStatus) bool { return status.Written && !status.Unanswered }) != nil {
		return crashed.Crash + " during the save, so its files may be incomplete"
	}
	skipped := b.find((*memberStatus).lacksHandler)
	if skipped != nil && b.find(func(status *memberStatus) bool { return status.Signalled && !status.Exited }) != nil {
		return skipped.Unhandled + mixedHandlerHint
	}
	return ""
}

// advanceBarrier starts the upload once all members have settled.
func (m *Manager) advanceBarrier(g *tracked) {
	s := g.saving
	if s == nil || s.barrier == nil || s.barrier.released || m.awaitHandlers(g) || m.awaitOwnSave(g) {
		return
	}
	if s.barrier.occasion != g.occasion() {
		g.updateVerdict()
	}
	b := s.barrier
	why := s.waitingFor()
	switch inconsistency := b.inconsistency(); {
	case g.killedBy != 0 && why != "" && b.all(func(status *memberStatus) bool { return status.Exited }):
		m.gangs.RecordCheckpointError(g.Gang, "attempt %d was not saved: %s", g.Attempt(), g.interruption)
		m.retrySave(g)
	case inconsistency != "":
		m.gangs.RecordCheckpointError(g.Gang, "checkpoint save failed: %s", inconsistency)
		m.retrySave(g)
	case g.cannotSaveInTime(m.step.Now()):
		m.gangs.RecordCheckpointError(g.Gang, "attempt %d was not saved%s", g.Attempt(), s.waitDetail())
		m.retrySave(g)
	case why == "":
		m.releaseWhenQuiet(g)
	case b.all(func(status *memberStatus) bool { return status.Exited }):
		m.gangs.RecordCheckpointError(g.Gang, "checkpoint save failed: the program exited, and %s", why)
		m.retrySave(g)
	case (g.CheckpointError() == "" || g.warnedOfNoCheckpoint()) && m.step.Now().Sub(s.began) > g.Spec().StallTimeout():
		m.gangs.RecordCheckpointError(g.Gang, "checkpoint is still incomplete: %s", why) // every write counts as progress, so a program that never stops writing would never time out
	}
}

// releaseWhenQuiet releases the barrier of a settled save once no more files are expected.
func (m *Manager) releaseWhenQuiet(g *tracked) {
	s := g.saving
	b := g.saving.barrier
	if m.step.Now().Before(b.quietFrom.Add(b.verdict.Quiet)) {
		step.Postpone(&s.deadline, m.step.Now().Add(g.Spec().StallTimeout()))
		return
	}
	if b.unrequested() {
		m.recordOwnSave(g, b.lastSettled(m.step.Now()))
	}
	b.released = true
	s.doneAt = m.step.Now()
	s.saved.Evidence = evidenceOf(b.verdict)
	b.local = s.isLast && g.savesLocally() && !g.needsNewerThan(&s.saved)
	if g.completeStep == 0 && g.NewestCheckpoint() == nil {
		b.urgentQuiet = 0 // only the gang's first save needs this wait, so it is no part of the cost of later saves
	}
	g.completeStep = s.step
	if s.isLast && b.passive { // the save may be a response to an earlier signal
		s.saved.Unrequested = g.selfSaving()
	} else {
		m.measureSave(g, s)
	}
	for _, l := range g.Lanes() {
		m.step.AddAction(g.saveOrder(l))
	}
}

func evidenceOf(v *saves.Verdict) gang.Evidence {
	switch {
	case v.Doubt != "":
		return gang.Assumed
	case v.Declared:
		return gang.Declared
	}
	return gang.Inferred
}

// lastSettled returns when the last member with new files settled, or now if no member has reported new files.
func (b *saveBarrier) lastSettled(now time.Time) (at time.Time) {
	for _, status := range b.members {
		if status != nil && status.Written {
			step.Postpone(&at, status.settledAt)
		}
	}
	return cmp.Or(at, now)
}

// updateVerdict recomputes the barrier's verdict from the members' reports.
func (g *tracked) updateVerdict() {
	b := g.saving.barrier
	b.verdict = nil
	b.occasion = g.occasion()
	if g.saving.unsettledReason() != "" {
		return
	}
	var reports []saves.Report
	b.quietFrom = time.Time{}
	for _, status := range b.members {
		if status.Evidence == nil {
			b.verdict = &saves.Verdict{Incomplete: "a member has not reported its files"}
			return
		}
		reports = append(reports, *status.Evidence)
		if status.Evidence.Changed != 0 {
			step.Postpone(&b.quietFrom, status.settledAt.Add(-status.Evidence.Settle))
		}
	}
	b.verdict = new(saves.Judge(reports, g.occasion(), g.NewestCheckpoint() != nil))
	b.urgentQuiet = b.verdict.Quiet
	if b.urgentQuiet > 0 {
		b.urgentQuiet = saves.Judge(reports, saves.Urgent, g.NewestCheckpoint() != nil).Quiet
	}
}

// occasion returns whether the checkpoint in progress is periodic, the attempt's last, or urgent.
func (g *tracked) occasion() saves.Occasion {
	switch {
	case g.mustStop():
		return saves.Urgent
	case g.saving.isLast:
		return saves.Last
	}
	return saves.Periodic
}

// waitDetail returns a suffix for an error about the save. The suffix explains what the save is waiting for.
func (s *saving) waitDetail() string {
	if why := s.waitingFor(); why != "" {
		return ": " + why
	}
	if b := s.barrier; b != nil && !b.released && b.verdict != nil && b.verdict.Quiet > 0 {
		return fmt.Sprintf(": %s, so it needs %v without a write; a marker avoids that wait", b.verdict.Doubt, b.verdict.Quiet.Round(time.Second/10))
	}
	return ""
}
