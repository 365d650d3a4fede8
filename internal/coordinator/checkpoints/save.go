package checkpoints

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// orderLead allows for the latency of step reports and of the order. The step to save lies beyond it.
	orderLead = 300 * time.Millisecond
	// savePause is the pause after a checkpoint that no signal has requested, as a multiple of its upload's duration.
	savePause = 4
	// LastSave bounds the wait for a checkpoint that was being uploaded when a GPU failed.
	LastSave = time.Second
	// saveAgain is the backoff after a failed save.
	saveAgain = 5 * time.Second
	// plainEvery is the default interval for a plain program, until its cost of saving is known.
	plainEvery = gang.MinSaveInterval
)

type savePhase int

const (
	saveOrdered    savePhase = iota // some ranks have not reached the step
	saveUploading                   // all have; their shards are becoming durable
	saveCommitting                  // member 0 is writing the manifest
)

// saving is a checkpoint in progress.
type saving struct {
	phase   savePhase
	step    int
	hold    bool // the ranks wait at the step, because the attempt ends there
	began   time.Time
	by      time.Time
	of      gang.Saved    // set once all ranks have completed the step
	doneAt  time.Time     // when they had
	shards  [][]msg.Shard // by member
	barrier *saveBarrier  // for protocol "none"
}

// saveIfDue begins a periodic checkpoint, as often as savePause and the gang's interval allow.
func (k *Manager) saveIfDue(g *tracked) {
	if !g.CanSave() || k.suspendForFinishedMember(g) {
		return
	}
	if len(g.LocalSaves()) > 0 {
		return // a checkpoint would compete with that upload, and a save could overwrite its files
	}
	if g.saving == nil && (g.grace == nil || g.grace.is(gracePatient)) && (!k.step.Now().Before(g.saveAt) || g.passiveDue(k.step.Now())) {
		k.save(g, false)
	}
}

// save orders a checkpoint at stepAhead. It reports false if there is no such step.
func (k *Manager) save(g *tracked, hold bool) bool {
	if hold && g.adoptSave() {
		return true
	}
	step := g.stepAhead(k.step.Now())
	if step == 0 {
		return false
	}
	g.saving = &saving{
		step: step, hold: hold, began: k.step.Now(), shards: make([][]msg.Shard, len(g.Lanes())),
		by: k.step.Now().Add(time.Duration(step-g.FastestStep())*g.StepTime() + g.Spec().StallTimeout()),
	}
	if g.Plain() {
		k.gangs.CountSave(g.Gang, step)
		g.passiveAt = time.Time{}
		g.saving.barrier = &saveBarrier{
			members: make([]*memberStatus, len(g.Lanes())),
			passive: !hold && k.step.Now().Before(g.saveAt) || hold && g.grace != nil && g.grace.unsignalled,
			probing: !hold && !g.handlersReady && g.AllKeepersKnown(),
		}
		k.noteSaved(g, k.step.Now())
	}
	for _, l := range g.Lanes() {
		k.step.Act(g.saveOrder(l))
	}
	return true
}

// saveEvery is the least time from one checkpoint to the next.
func (g *tracked) saveEvery() time.Duration {
	if g.Spec().Checkpoint == nil {
		return 0
	}
	if !g.Plain() {
		return g.Spec().Checkpoint.Every
	}
	every := cmp.Or(g.Spec().Checkpoint.Every, gang.SaveInterval(g.WriteTime()))
	if g.Resumed() != nil && g.OwnCheckpoint() == nil && g.CheckpointError() != "" {
		every = min(every, plainEvery) // only two saves in one attempt show that a file is not part of every save
	}
	return g.signalInterval(every)
}

// stepAhead returns the first step that no rank will have completed when an order arrives, at most the
// last step. It returns 0 before the first report and after the last step.
func (g *tracked) stepAhead(now time.Time) int {
	if g.Plain() {
		if s := g.Newest(); s != nil { // a new leader may have found it since
			return max(g.FastestStep(), s.Step) + 1
		}
		return g.FastestStep() + 1
	}
	if g.FastestStep() == 0 || g.FastestStep() >= g.Progress().Steps {
		return 0
	}
	ahead := stepsAhead(g.StepTime(), now.Sub(g.SteppedAt()), g.reportLag(now))
	return min(g.FastestStep()+ahead, g.Progress().Steps)
}

// stepsAhead counts the steps from the last reported one to the first that ends after an order has arrived.
func stepsAhead(stepTime, sinceReport, reportLag time.Duration) int {
	if stepTime <= 0 {
		return 1
	}
	unreported := min(sinceReport, stepTime+reportLag)
	return max(1, int((unreported+orderLead+stepTime-1)/stepTime))
}

// reportLag is how long the keepers may hold back a completed step.
func (g *tracked) reportLag(now time.Time) time.Duration {
	every := g.Spec().StepReportInterval()
	if g.StepTime() >= every || now.Sub(g.RunBegan()) < gang.SteadyAfter {
		return 0
	}
	return every
}

// StepDone advances or begins a checkpoint after all ranks have completed a step.
func (k *Manager) StepDone(of *gangs.Gang) {
	g := k.track(of)
	if s := g.saving; s != nil && s.phase == saveOrdered && g.Progress().Step >= s.step {
		k.noteSaved(g, k.step.Now())
	}
	k.saveIfDue(g)
}

// noteSaved describes the checkpoint of the state at the given time.
func (k *Manager) noteSaved(g *tracked, at time.Time) {
	s := g.saving
	s.phase = saveUploading
	s.doneAt = k.step.Now()
	s.of = gang.Saved{
		Attempt: g.Attempt(), Step: s.step, Steps: g.Progress().Steps, At: gang.Millis(at), GPUs: g.Members().GPUs(),
		RunMillis: k.engine.Done(g.ID(), at).Milliseconds(),
	}
}

// savingOf returns a run's gang and its checkpoint in progress at the given step, or nil.
func (k *Manager) savingOf(r msg.Run, step int) (*tracked, *saving) {
	g := k.track(k.gangs.Active(r))
	if g == nil || g.saving == nil || g.saving.step != step {
		return nil, nil
	}
	return g, g.saving
}

// SaveMissed handles a rank that had already passed the ordered step. It orders a later one, until the deadline.
func (k *Manager) SaveMissed(in msg.KeeperMissed) {
	g := k.track(k.gangs.Active(in.Run))
	if g == nil || g.saving == nil || in.Done < g.saving.step {
		return
	}
	k.gangs.Stepped(g.Gang, in.Done, 0)
	k.retrySave(g)
}

// ResendSave repeats a save for a keeper that has reconnected: the order or its answer may be lost.
func (k *Manager) ResendSave(of *gangs.Gang, l *lanes.Lane) {
	g := k.track(of)
	switch s := g.saving; {
	case s == nil:
	case s.phase != saveCommitting && s.shards[l.Member()] == nil:
		k.step.Act(g.saveOrder(l))
	case s.phase == saveCommitting && l.Member() == 0:
		k.retrySave(g)
	}
}

// retrySave orders a failed checkpoint again, or abandons it.
func (k *Manager) retrySave(g *tracked) {
	old := g.saving
	patient := g.grace.is(gracePatient)
	if g.Plain() { // an immediate retry would fail too
		g.saving, g.saveAt = nil, k.step.Now().Add(g.saveEvery())
		k.Report(g.Gang) // the engine may have been told of this save
		g.schedulePassive(old, k.step.Now().Add(saveAgain))
		if g.grace != nil && !patient {
			k.endGrace(g, scheduler.Hard)
		}
		return
	}
	if k.step.Now().Before(old.by) && k.save(g, old.hold && !patient) {
		g.saving.began = old.began
		g.saving.by = old.by
		return
	}
	k.releaseRanks(g)
	g.saving = nil
	g.saveAt = k.step.Now().Add(saveAgain)
}

// ShardsSaved records a member's shards. Once all are durable, it orders member 0 to commit them, unless the save is local.
func (k *Manager) ShardsSaved(l *lanes.Lane, in msg.KeeperSaved) {
	g, s := k.savingOf(in.Run, in.Step)
	if g == nil || l.Member() >= len(s.shards) || s.phase == saveCommitting {
		return
	}
	if in.Local && (s.barrier == nil || !s.barrier.local) {
		return
	}
	s.shards[l.Member()] = append([]msg.Shard{}, in.Shards...)
	if slices.ContainsFunc(s.shards, func(shards []msg.Shard) bool { return shards == nil }) {
		return
	}
	if in.Local { // all members have the same template, and so the same answer
		k.savedLocally(g)
		return
	}
	if s.phase == saveOrdered { // the step has not been reported yet
		k.noteSaved(g, k.step.Now())
	}
	s.phase = saveCommitting
	g.writing = append(g.writing[max(0, len(g.writing)-gang.MaxSaved+1):], s.of)
	k.step.Act(msg.CommitRun{
		To: g.Lanes()[0].Keeper(), Run: in.Run, Fence: k.fence, Saved: s.of, Model: in.Model,
		Shards: slices.Concat(s.shards...), AddOwn: len(s.shards[0]) == 0, Keep: g.Kept(),
	})
}

// Committed applies the result of a commit. It counts even if another save was ordered since, or the attempt has stopped.
func (k *Manager) Committed(in msg.KeeperCommitted) {
	if g := k.track(k.gangs.OfRun(in.Run)); g != nil && !g.State().Terminal() {
		if i := slices.IndexFunc(g.writing, func(s gang.Saved) bool { return s.Step == in.Step }); i >= 0 {
			if in.Err == "" {
				k.gangs.Committed(g.Gang, g.writing[i])
			}
			g.writing = slices.Delete(g.writing, i, i+1)
		}
	}
	g, s := k.savingOf(in.Run, in.Step)
	if g == nil {
		return
	}
	if in.Err != "" {
		k.step.Note("checkpoint failed", "gang", g.ID(), "attempt", in.Run.Attempt, "step", in.Step, "error", in.Err)
		k.gangs.CheckpointFailed(g.Gang, "checkpoint save failed: %s", in.Err)
		k.retrySave(g)
		return
	}
	g.saving = nil
	k.measureUpload(g, s)
	k.saveSucceeded(g, s)
	if g.grace != nil && (s.hold || g.grace.is(gracePatient) || g.grace.is(graceGPUFailed)) {
		k.endGrace(g, scheduler.Graceful)
	}
}

// saveSucceeded follows a save that is committed or local, and schedules the next.
func (k *Manager) saveSucceeded(g *tracked, s *saving) {
	pause := savePause * k.step.Now().Sub(s.doneAt)
	g.saveAt = s.began.Add(g.saveEvery())
	if s.barrier != nil && !s.barrier.unrequested() {
		k.signalAnswered(g)
	} else {
		step.Postpone(&g.saveAt, k.step.Now().Add(pause))
	}
	g.schedulePassive(s, k.step.Now().Add(max(saveAgain, pause)))
	k.gangs.ClearCheckpointError(g.Gang)
	k.Report(g.Gang)
	k.step.Notify(g.ID())
}

// Deadlines enforces the grace period and the stall timeout, and begins a checkpoint that is due.
func (k *Manager) Deadlines(of *gangs.Gang) {
	g := k.byGang[of] // track would wake it
	if g == nil {
		g = k.track(of)
	}
	k.advanceBarrier(g)
	k.callOffOverdue(g)
	switch left := g.grace; {
	case left == nil || k.step.Now().Before(left.by):
	case left.kind == graceStraggler:
		k.CancelStop(of) // a faster GPU is not worth losing the unsaved work
	case left.kind == gracePatient:
		k.releaseRanks(g)
	default:
		if g.saving != nil && g.mustStop() && !g.ignoredSIGTERM() {
			k.gangs.CheckpointFailed(of, "the last checkpoint of attempt %d did not complete within the grace period%s%s", g.Attempt(), left.hint(), g.saving.detail())
		}
		if !g.saving.unanswered() || !g.hasUnstoredSave() || !k.keepEarlierSave(g) {
			k.endGrace(g, scheduler.Hard)
		}
		return
	}
	if g.saving != nil && !k.step.Now().Before(g.saving.by) {
		k.step.Note("checkpoint timed out", "gang", g.ID(), "attempt", g.Attempt(), "step", g.saving.step)
		what := "checkpoint save made no progress"
		if b := g.saving.barrier; b != nil && b.probing && !b.allAnswered() {
			what = unsentPrefix + "no status from some members" // withdrawn when they report a handler
		}
		k.gangs.CheckpointFailed(of, "%s for %s (stall_timeout)%s", what, g.Spec().StallTimeout(), g.saving.detail())
		k.reportSuspension(g)
		g.abandonStalledSave(k.step.Now().Add(saveAgain))
	}
	if g.State() == gang.Running && !k.restartInterrupted(g) {
		k.saveIfDue(g)
	}
}

// abandonStalledSave repeats the checkpoint at the given time, with a signal only if one was due.
func (g *tracked) abandonStalledSave(retryAt time.Time) {
	b := g.saving.barrier
	g.saving = nil
	if b != nil && b.passive {
		g.passiveAt = retryAt
	} else {
		g.saveAt = retryAt
	}
}

// Progressed extends the deadline of the save or restore that a lane is working on.
func (k *Manager) Progressed(l *lanes.Lane, in msg.KeeperCheckpointProgress) {
	g := k.track(k.gangs.Active(in.Run))
	if g == nil || l.Run() != in.Run {
		return
	}
	deadline := k.step.Now().Add(g.Spec().StallTimeout())
	if l.Prefetching() {
		k.gangs.AwaitMembers(g.Gang, g.Spec().StallTimeout())
	}
	s := g.saving
	if s == nil || s.shards[l.Member()] != nil {
		return
	}
	step.Postpone(&s.by, deadline)
	if g.grace.is(gracePatient) || g.grace.is(graceStraggler) { // nothing urgent waits for the GPUs
		step.Postpone(&g.grace.by, deadline)
	}
	k.gangs.SaveProgressed(g.Gang)
}

// NextDeadline returns a time, at most limit, before which Deadlines and AdvanceRequestedStop do
// nothing for a gang whose members all run.
func (k *Manager) NextDeadline(of *gangs.Gang, limit time.Time) time.Time {
	switch g := k.peek(of); {
	case g.grace != nil || g.interruption != "" || of.StopRequested() || g.saving != nil && (g.saving.hold || g.saving.barrier != nil):
		return time.Time{}
	case g.saving != nil:
		return step.Earliest(limit, g.saving.by)
	case of.CanSave() && len(of.LocalSaves()) == 0:
		return step.Earliest(limit, g.saveAt, cmp.Or(g.passiveAt, limit))
	}
	return limit
}
