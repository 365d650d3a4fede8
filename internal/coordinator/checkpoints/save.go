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
	// orderLead is how far in the future the step to save must end, at least. It allows for the latency of step
	// reports and of the save order.
	orderLead = 300 * time.Millisecond
	// savePauseFactor sets the pause after a checkpoint, as a multiple of the duration of its upload. It does not
	// apply to a save that a signal requested.
	savePauseFactor = 4
	// GPUFailureGrace limits the wait for a checkpoint that was being uploaded when a GPU failed.
	GPUFailureGrace = time.Second
	// saveBackoff is the delay before retrying a failed save.
	saveBackoff = 5 * time.Second
	// ordinaryInterval is the default checkpoint interval of an ordinary program, until its cost of saving is known.
	ordinaryInterval = gang.MinSaveInterval
)

type savePhase int

const (
	saveOrdered    savePhase = iota // some ranks have not reached the step
	saveUploading                   // all ranks have reached it, and their shards are being uploaded
	saveCommitting                  // member 0 is writing the manifest
)

// saving is a checkpoint in progress.
type saving struct {
	phase    savePhase
	step     int
	isLast   bool // this is the attempt's last checkpoint, so a runner's ranks wait at the step
	began    time.Time
	deadline time.Time
	saved    gang.Saved    // set once all ranks have completed the step
	doneAt   time.Time     // when all ranks had completed the step
	shards   [][]msg.Shard // indexed by member
	barrier  *saveBarrier  // nil unless the program has protocol "none"
}

// saveIfDue starts a periodic checkpoint, as often as savePauseFactor and the gang's interval allow.
func (m *Manager) saveIfDue(g *tracked) {
	if !g.CanSave() || m.suspendForFinishedMember(g) {
		return
	}
	if len(g.LocalSaves()) > 0 {
		return // a checkpoint would compete with the local save's upload, and could overwrite its files
	}
	if g.saving == nil && (g.grace == nil || g.grace.is(gracePatient)) && (!m.step.Now().Before(g.saveAt) || g.passiveDue(m.step.Now())) {
		m.save(g, false)
	}
}

// save orders a checkpoint at the step that stepAhead returns, and reports whether there is such a step. With isLast,
// it is the attempt's last checkpoint.
func (m *Manager) save(g *tracked, isLast bool) bool {
	if isLast && g.adoptSave() {
		return true
	}
	step := g.stepAhead(m.step.Now())
	if step == 0 {
		return false
	}
	g.saving = &saving{
		step: step, isLast: isLast, began: m.step.Now(), shards: make([][]msg.Shard, len(g.Lanes())),
		deadline: m.step.Now().Add(time.Duration(step-g.FastestStep())*g.StepTime() + g.Spec().StallTimeout()),
	}
	if g.IsOrdinaryProgram() {
		m.gangs.CountSave(g.Gang, step)
		g.passiveAt = time.Time{}
		g.saving.barrier = &saveBarrier{
			members: make([]*memberStatus, len(g.Lanes())),
			passive: !isLast && m.step.Now().Before(g.saveAt) || isLast && g.grace != nil && g.grace.unsignalled,
			probing: !isLast && !g.handlersReady && g.AllKeepersKnown(),
		}
		m.markSaved(g, m.step.Now())
	}
	for _, l := range g.Lanes() {
		m.step.AddAction(g.saveOrder(l))
	}
	return true
}

// saveEvery returns the minimum time from one checkpoint to the next.
func (g *tracked) saveEvery() time.Duration {
	if g.Spec().Checkpoint == nil {
		return 0
	}
	if !g.IsOrdinaryProgram() {
		return g.Spec().Checkpoint.Every
	}
	every := cmp.Or(g.Spec().Checkpoint.Every, gang.SaveInterval(g.WriteTime()))
	if g.ResumeCheckpoint() != nil && g.OwnCheckpoint() == nil && g.CheckpointError() != "" {
		every = min(every, ordinaryInterval) // save again soon: it takes two saves in one attempt to show that a file is not part of every save
	}
	return g.signalInterval(every)
}

// stepAhead returns the first step that no rank will have completed when a save order arrives, but at most the last
// step. It returns 0 before the first step report, and after the last step.
func (g *tracked) stepAhead(now time.Time) int {
	if g.IsOrdinaryProgram() {
		if s := g.NewestCheckpoint(); s != nil { // a new leader may have found a newer checkpoint since the attempt was restored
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

// stepsAhead returns the number of steps from the last reported step to the first step that ends after a save order
// has arrived.
func stepsAhead(stepTime, sinceReport, reportLag time.Duration) int {
	if stepTime <= 0 {
		return 1
	}
	unreported := min(sinceReport, stepTime+reportLag)
	return max(1, int((unreported+orderLead+stepTime-1)/stepTime))
}

// reportLag returns how long the keepers may delay the report of a completed step.
func (g *tracked) reportLag(now time.Time) time.Duration {
	every := g.Spec().StepReportInterval()
	if g.StepTime() >= every || now.Sub(g.RunBegan()) < gang.SteadyAfter {
		return 0
	}
	return every
}

// HandleStepDone advances or begins a checkpoint after all ranks have completed a step.
func (m *Manager) HandleStepDone(target *gangs.Gang) {
	g := m.track(target)
	if s := g.saving; s != nil && s.phase == saveOrdered && g.Progress().Step >= s.step {
		m.markSaved(g, m.step.Now())
	}
	m.saveIfDue(g)
}

// markSaved moves the save in progress to its upload phase, and records that it holds the state as of the given time.
func (m *Manager) markSaved(g *tracked, at time.Time) {
	s := g.saving
	s.phase = saveUploading
	s.doneAt = m.step.Now()
	s.saved = gang.Saved{
		Attempt: g.Attempt(), Step: s.step, Steps: g.Progress().Steps, At: gang.Millis(at), GPUs: g.Members().GPUs(),
		RunMillis: m.engine.ProgressAt(g.ID(), at).Milliseconds(),
	}
}

// savingOf returns a run's gang and its checkpoint in progress at the given step. Both are nil if there is no such checkpoint.
func (m *Manager) savingOf(r msg.Run, step int) (*tracked, *saving) {
	g := m.track(m.gangs.ActiveOfRun(r))
	if g == nil || g.saving == nil || g.saving.step != step {
		return nil, nil
	}
	return g, g.saving
}

// SaveMissed handles a rank that had already passed the step of a save order. It orders a save at a later step,
// unless the save's deadline has passed.
func (m *Manager) SaveMissed(in msg.KeeperMissed) {
	g := m.track(m.gangs.ActiveOfRun(in.Run))
	if g == nil || g.saving == nil || in.Done < g.saving.step {
		return
	}
	m.gangs.RecordFastestStep(g.Gang, in.Done, 0)
	m.retrySave(g)
}

// ResendSave repeats a save order for a keeper that has reconnected, because the order or its response may have been lost.
func (m *Manager) ResendSave(target *gangs.Gang, l *lanes.Lane) {
	g := m.track(target)
	switch s := g.saving; {
	case s == nil:
	case s.phase != saveCommitting && s.shards[l.Member()] == nil:
		m.step.AddAction(g.saveOrder(l))
	case s.phase == saveCommitting && l.Member() == 0:
		m.retrySave(g)
	}
}

// retrySave orders a failed checkpoint again, or abandons it.
func (m *Manager) retrySave(g *tracked) {
	old := g.saving
	patient := g.grace.is(gracePatient)
	if g.IsOrdinaryProgram() { // an immediate retry would fail too
		g.saveAt = m.step.Now().Add(g.saveEvery())
		g.saving = nil
		m.ReportToEngine(g.Gang) // correct the engine, which may already have been notified of this save
		g.schedulePassive(old, m.step.Now().Add(saveBackoff))
		if g.grace != nil && !patient {
			m.endGrace(g, scheduler.Hard)
		}
		return
	}
	if m.step.Now().Before(old.deadline) && m.save(g, old.isLast && !patient) {
		g.saving.began = old.began
		g.saving.deadline = old.deadline
		return
	}
	m.releaseRanks(g)
	g.saving = nil
	g.saveAt = m.step.Now().Add(saveBackoff)
}

// HandleShardsSaved records a member's shards. Once all are durable, it orders member 0 to commit them, unless the save
// is local.
func (m *Manager) HandleShardsSaved(l *lanes.Lane, in msg.KeeperSaved) {
	g, s := m.savingOf(in.Run, in.Step)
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
	if in.Local { // all members have the same template, so either all parts are local or none is
		m.savedLocally(g)
		return
	}
	if s.phase == saveOrdered { // the step has not been reported yet
		m.markSaved(g, m.step.Now())
	}
	s.phase = saveCommitting
	g.committing = append(g.committing[max(0, len(g.committing)-gang.MaxSaved+1):], s.saved)
	m.step.AddAction(msg.CommitRun{
		To: g.Lanes()[0].Keeper(), Run: in.Run, Fence: m.fence, Saved: s.saved, Model: in.Model,
		Shards: slices.Concat(s.shards...), AddOwn: len(s.shards[0]) == 0, Keep: g.CheckpointsToKeep(),
	})
}

// HandleCommitResult applies the result of a commit. The checkpoint counts even if another save was ordered since, or the
// attempt has stopped.
func (m *Manager) HandleCommitResult(in msg.KeeperCommitted) {
	if g := m.track(m.gangs.OfRun(in.Run)); g != nil && !g.State().Terminal() {
		if i := slices.IndexFunc(g.committing, func(s gang.Saved) bool { return s.Step == in.Step }); i >= 0 {
			if in.Err == "" {
				m.gangs.AddCommittedCheckpoints(g.Gang, g.committing[i])
			}
			g.committing = slices.Delete(g.committing, i, i+1)
		}
	}
	g, s := m.savingOf(in.Run, in.Step)
	if g == nil {
		return
	}
	if in.Err != "" {
		m.step.Log("checkpoint failed", "gang", g.ID(), "attempt", in.Run.Attempt, "step", in.Step, "error", in.Err)
		m.gangs.RecordCheckpointError(g.Gang, "checkpoint save failed: %s", in.Err)
		m.retrySave(g)
		return
	}
	g.saving = nil
	m.measureUpload(g, s)
	m.handleSaveSucceeded(g, s)
	if g.grace != nil && (s.isLast || g.grace.is(gracePatient) || g.grace.is(graceGPUFailed)) {
		m.endGrace(g, scheduler.Graceful)
	}
}

// handleSaveSucceeded handles a save that is committed or complete locally, and schedules the next one.
func (m *Manager) handleSaveSucceeded(g *tracked, s *saving) {
	pause := savePauseFactor * m.step.Now().Sub(s.doneAt)
	g.saveAt = s.began.Add(g.saveEvery())
	if s.barrier != nil && !s.barrier.unrequested() {
		m.markSignalSucceeded(g)
	} else {
		step.Postpone(&g.saveAt, m.step.Now().Add(pause))
	}
	g.schedulePassive(s, m.step.Now().Add(max(saveBackoff, pause)))
	m.gangs.ClearCheckpointError(g.Gang)
	m.ReportToEngine(g.Gang)
	m.step.Notify(g.ID())
}

// EnforceDeadlines applies the deadline of the grace period and the stall timeout, and begins a checkpoint that is due.
func (m *Manager) EnforceDeadlines(target *gangs.Gang) {
	g := m.byGang[target] // do not call track, which would wake the gang's timer
	if g == nil {
		g = m.track(target)
	}
	m.advanceBarrier(g)
	m.cancelOverdueStop(g)
	switch period := g.grace; {
	case period == nil || m.step.Now().Before(period.deadline):
	case period.kind == graceStraggler:
		m.CancelStop(target) // a faster GPU is not worth losing the unsaved work
	case period.kind == gracePatient:
		m.releaseRanks(g)
	default:
		if g.saving != nil && g.mustStop() && !g.ignoredSIGTERM() {
			m.gangs.RecordCheckpointError(target, "the last checkpoint of attempt %d did not complete within the grace period%s%s", g.Attempt(), period.settingHint(), g.saving.waitDetail())
		}
		if !g.saving.unanswered() || !g.hasUnstoredSave() || !m.keepEarlierSave(g) {
			m.endGrace(g, scheduler.Hard)
		}
		return
	}
	if g.saving != nil && !m.step.Now().Before(g.saving.deadline) {
		m.step.Log("checkpoint timed out", "gang", g.ID(), "attempt", g.Attempt(), "step", g.saving.step)
		problem := "checkpoint save made no progress"
		if b := g.saving.barrier; b != nil && b.probing && !b.allAnswered() {
			problem = unsentPrefix + "no status from some members" // awaitHandlers clears this error when they report a handler
		}
		m.gangs.RecordCheckpointError(target, "%s for %s (stall_timeout)%s", problem, g.Spec().StallTimeout(), g.saving.waitDetail())
		m.reportSuspension(g)
		g.abandonStalledSave(m.step.Now().Add(saveBackoff))
	}
	if g.State() == gang.Running && !m.restartInterrupted(g) {
		m.saveIfDue(g)
	}
}

// abandonStalledSave drops the save in progress, and schedules a retry at the given time. The retry sends a signal
// only if one was due.
func (g *tracked) abandonStalledSave(retryAt time.Time) {
	b := g.saving.barrier
	g.saving = nil
	if b != nil && b.passive {
		g.passiveAt = retryAt
	} else {
		g.saveAt = retryAt
	}
}

// ExtendTransferDeadline extends the deadline of the save or restore that a lane is working on.
func (m *Manager) ExtendTransferDeadline(l *lanes.Lane, in msg.KeeperCheckpointProgress) {
	g := m.track(m.gangs.ActiveOfRun(in.Run))
	if g == nil || l.Run() != in.Run {
		return
	}
	deadline := m.step.Now().Add(g.Spec().StallTimeout())
	if l.Prefetching() {
		m.gangs.RestartBarrierTimeout(g.Gang, g.Spec().StallTimeout())
	}
	s := g.saving
	if s == nil || s.shards[l.Member()] != nil {
		return
	}
	step.Postpone(&s.deadline, deadline)
	if g.grace.is(gracePatient) || g.grace.is(graceStraggler) { // nothing urgent waits for the GPUs
		step.Postpone(&g.grace.deadline, deadline)
	}
	m.gangs.SaveProgressed(g.Gang)
}

// NextDeadline returns when EnforceDeadlines or AdvanceRequestedStop must next be called for a gang whose members all
// run. It returns limit if that is earlier, and the zero time if they must be called on every tick.
func (m *Manager) NextDeadline(target *gangs.Gang, limit time.Time) time.Time {
	switch g := m.peek(target); {
	case g.grace != nil || g.interruption != "" || target.StopRequested() || g.saving != nil && (g.saving.isLast || g.saving.barrier != nil):
		return time.Time{}
	case g.saving != nil:
		return step.Earliest(limit, g.saving.deadline)
	case target.CanSave() && len(target.LocalSaves()) == 0:
		return step.Earliest(limit, g.saveAt, cmp.Or(g.passiveAt, limit))
	}
	return limit
}
