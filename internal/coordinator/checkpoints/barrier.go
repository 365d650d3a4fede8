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

// A program with protocol "none" does not report when its save is complete, or which ranks take part. Keepers
// therefore report the state of their directories, and upload only a state that package saves has recognized as one
// complete save.

// saveBarrier collects the members' status for one checkpoint.
type saveBarrier struct {
	members []*memberStatus // nil until the member reports
	// passive is true if no signal is due yet.
	passive bool
	// probing is true if the members only report whether they handle the signal, even if a signal is due.
	probing bool
	// verdict is the evaluation of the members' latest reports. It is nil until all members have settled.
	verdict *saves.Verdict
	// occasion is the occasion for which the verdict was computed.
	occasion saves.Occasion
	// quietFrom is when the verdict's quiet period began.
	quietFrom time.Time
	// urgentQuiet is the quiet period that a preemption would need.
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
	order := msg.SaveRun{To: l.Keeper(), Run: g.Run(), Step: s.step, Hold: s.hold}
	if b := s.barrier; b != nil {
		order.Barrier = true
		order.Collect = b.released
		order.Urgent = g.mustStop()
		order.Passive = b.passive || b.probing
		order.SelfSaving = g.selfSaving()
		order.WithheldSignals = g.FatalSignals()
		order.Local = b.local
		if own := g.OwnCheckpoint(); own != nil {
			order.CommittedStep = own.Step
		}
		if status := b.members[l.Member()]; b.released && status != nil {
			order.Version = status.Version
		}
	}
	return order
}

// mustStop reports whether the attempt ends at g.grace.by, whether or not it has saved.
func (g *tracked) mustStop() bool { return g.grace.is(graceDeadline) || g.grace.is(graceMaxRun) }

// adoptSave makes the checkpoint in progress the attempt's last, if a new one would take longer or is impossible. It
// reports whether it did. An upload in progress is not adopted for a local save, which is faster.
func (g *tracked) adoptSave() bool {
	s := g.saving
	if s == nil || s.barrier == nil || !s.barrier.released && g.interruption == "" {
		return false
	}
	if s.barrier.released && s.barrier.local != g.savesLocally() {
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
	g.updateVerdict()
	k.updateWarning(g)
	k.advanceBarrier(g)
}

// waitingFor returns what keeps the barrier closed, other than the quiet period, or "".
func (s *saving) waitingFor() string {
	switch {
	case s == nil || s.barrier == nil || s.barrier.released:
		return ""
	case s.barrier.verdict != nil:
		return s.barrier.verdict.Incomplete
	}
	return s.unsettled()
}

const nothingWritten = "no rank has written a new file to GANGD_CHECKPOINT_DIR"

// ignoredSIGTERM reports whether a program that saves on its own schedule started no last save, and was sent SIGTERM
// only in case it would. That is not an error: Lightning handles the signal without saving.
func (g *tracked) ignoredSIGTERM() bool {
	requested := g.handlersReady || g.Spec().CheckpointOptions().StopSignal != ""
	return g.Newest() != nil && !requested && g.saving.waitingFor() == nothingWritten
}

// unsettled returns why the members' reports cannot be evaluated yet, or "".
func (s *saving) unsettled() string {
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
	crashed := b.find(func(m *memberStatus) bool { return m.Crash != "" })
	if crashed != nil && b.find(func(m *memberStatus) bool { return m.Written && !m.Unanswered }) != nil {
		return crashed.Crash + " during the save, so its files may be incomplete"
	}
	skipped := b.find((*memberStatus).lacksHandler)
	if skipped != nil && b.find(func(m *memberStatus) bool { return m.Signalled && !m.Exited }) != nil {
		return skipped.Unhandled + mixedHandlerHint
	}
	return ""
}

// advanceBarrier starts the upload once all members have settled.
func (k *Manager) advanceBarrier(g *tracked) {
	s := g.saving
	if s == nil || s.barrier == nil || s.barrier.released || k.awaitHandlers(g) || k.awaitOwnSave(g) {
		return
	}
	if s.barrier.occasion != g.occasion() {
		g.updateVerdict()
	}
	b := s.barrier
	why := s.waitingFor()
	switch inconsistency := b.inconsistency(); {
	case g.killedBy != 0 && why != "" && b.all(func(m *memberStatus) bool { return m.Exited }):
		k.gangs.CheckpointFailed(g.Gang, "attempt %d was not saved: %s", g.Attempt(), g.interruption)
		k.retrySave(g)
	case inconsistency != "":
		k.gangs.CheckpointFailed(g.Gang, "checkpoint save failed: %s", inconsistency)
		k.retrySave(g)
	case g.cannotSaveInTime(k.step.Now()):
		k.gangs.CheckpointFailed(g.Gang, "attempt %d was not saved%s", g.Attempt(), s.detail())
		k.retrySave(g)
	case why == "":
		k.releaseWhenQuiet(g)
	case b.all(func(m *memberStatus) bool { return m.Exited }):
		k.gangs.CheckpointFailed(g.Gang, "checkpoint save failed: the program exited, and %s", why)
		k.retrySave(g)
	case (g.CheckpointError() == "" || g.warnedOfNoCheckpoint()) && k.step.Now().Sub(s.began) > g.Spec().StallTimeout():
		k.gangs.CheckpointFailed(g.Gang, "checkpoint is still incomplete: %s", why) // endless writes count as progress, so the save would never time out
	}
}

// releaseWhenQuiet releases the barrier of a settled save once no more files are expected.
func (k *Manager) releaseWhenQuiet(g *tracked) {
	s := g.saving
	b := g.saving.barrier
	if k.step.Now().Before(b.quietFrom.Add(b.verdict.Quiet)) {
		step.Postpone(&s.deadline, k.step.Now().Add(g.Spec().StallTimeout()))
		return
	}
	if b.unrequested() {
		k.recordOwnSave(g, b.lastSettled(k.step.Now()))
	}
	b.released = true
	s.doneAt = k.step.Now()
	s.saved.Evidence = evidenceOf(b.verdict)
	b.local = s.hold && g.savesLocally() && !g.needsNewerThan(&s.saved)
	if g.wholeStep == 0 && g.Newest() == nil {
		b.urgentQuiet = 0 // only a first save needs it
	}
	g.wholeStep = s.step
	if s.hold && b.passive { // the save may be a response to an earlier signal
		s.saved.Unrequested = g.selfSaving()
	} else {
		k.measureSave(g, s)
	}
	for _, l := range g.Lanes() {
		k.step.Act(g.saveOrder(l))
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
	if g.saving.unsettled() != "" {
		return
	}
	var reports []saves.Report
	b.quietFrom = time.Time{}
	for _, m := range b.members {
		if m.Evidence == nil {
			b.verdict = &saves.Verdict{Incomplete: "a member has not reported its files"}
			return
		}
		reports = append(reports, *m.Evidence)
		if m.Evidence.Changed != 0 {
			step.Postpone(&b.quietFrom, m.settledAt.Add(-m.Evidence.Settle))
		}
	}
	b.verdict = new(saves.Judge(reports, g.occasion(), g.Newest() != nil))
	b.urgentQuiet = b.verdict.Quiet
	if b.urgentQuiet > 0 {
		b.urgentQuiet = saves.Judge(reports, saves.Urgent, g.Newest() != nil).Quiet
	}
}

// occasion returns whether the checkpoint in progress is periodic, the attempt's last, or urgent.
func (g *tracked) occasion() saves.Occasion {
	switch {
	case g.mustStop():
		return saves.Urgent
	case g.saving.hold:
		return saves.Last
	}
	return saves.Periodic
}

// detail returns a suffix for an error about the save, which explains what the save is waiting for.
func (s *saving) detail() string {
	if why := s.waitingFor(); why != "" {
		return ": " + why
	}
	if b := s.barrier; b != nil && !b.released && b.verdict != nil && b.verdict.Quiet > 0 {
		return fmt.Sprintf(": %s, so it needs %v without a write; a marker avoids that wait", b.verdict.Doubt, b.verdict.Quiet.Round(time.Second/10))
	}
	return ""
}
