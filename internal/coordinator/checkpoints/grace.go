package checkpoints

import (
	"cmp"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// grace is the grace period of an attempt that ends once its state is saved, or at a deadline.
type grace struct {
	kind       graceKind
	stop       scheduler.Stop
	deadline   time.Time
	failedLane *lanes.Lane
	why        string
	// unsignalled is true if no signal is sent. The attempt then ends with the save that is already in its directories.
	unsignalled bool

	// These fields are set only for CauseRequested.
	began   time.Time
	adopted bool // the save was already in progress when the stop was requested
}

// graceKind determines what happens if the attempt does not save before the deadline of its grace period.
type graceKind int

const (
	graceDeadline  graceKind = iota // the GPUs are needed: the attempt is killed
	gracePatient                    // nothing urgent needs the GPUs: the attempt continues, and ends at a later checkpoint
	graceStraggler                  // the gang is migrating off a slow GPU: the migration is abandoned
	graceGPUFailed                  // a GPU of grace.failedLane has failed: the attempt fails
	graceMaxRun                     // the gang has reached max_run: the gang fails
)

// is reports whether there is a grace period of the given kind.
func (g *grace) is(kind graceKind) bool { return g != nil && g.kind == kind }

// settingHint returns an error suffix that names the setting that lengthens the grace period, or "".
func (g *grace) settingHint() string {
	switch {
	case g.kind == graceMaxRun:
		return " (raise checkpoint.cost)"
	case g.requested():
		return " (raise the request's timeout)"
	case g.stop.For != "":
		return " (an operator can raise the preempting tier's grace)"
	}
	return ""
}

// SaveAndStop executes the engine's stop decision after a last checkpoint, if there is time for one.
func (m *Manager) SaveAndStop(target *gangs.Gang, stop scheduler.Stop) {
	g := m.track(target)
	optional := stop.Optional && stop.Mode == scheduler.Graceful
	patient := optional || stop.Cause == scheduler.Drained || stop.Cause == scheduler.Maintained || stop.Cause == scheduler.Resized && stop.For == ""
	if g.grace.is(graceMaxRun) && !patient && stop.By.Before(g.grace.deadline) {
		g.grace.deadline = stop.By
	}
	if g.grace.is(graceGPUFailed) || g.grace.is(graceMaxRun) {
		return // the attempt is about to end anyway
	}
	g.grace = &grace{kind: graceDeadline, stop: stop, deadline: stop.By}
	if patient {
		g.grace.kind = gracePatient
	}
	if patient && g.CanSave() && g.Progress().Steps > 0 && g.FastestStep() >= g.Progress().Steps {
		g.grace.deadline = m.step.Now().Add(g.Spec().StallTimeout())
		return // all steps are done, so the gang finishes sooner here than it would elsewhere
	}
	if !patient && g.CanSave() && !g.hasTimeToSave(stop.By.Sub(m.step.Now())) && m.keepEarlierSave(g) {
		return
	}
	if !g.CanSave() || !m.saveLast(g) || !patient && g.expectedCommitTime(m.step.Now()).After(stop.By) {
		if !optional { // an optional stop waits for a later checkpoint instead
			m.stopper.Preempt(target, stop, scheduler.Hard)
		}
		return
	}
	if patient {
		g.grace.deadline = g.saving.deadline
	}
}

// saveLast orders the attempt's last checkpoint, and reports whether one is ordered. It does not repeat the order to
// a runner, because a second order would discard the upload in progress.
func (m *Manager) saveLast(g *tracked) bool {
	return !g.IsOrdinaryProgram() && g.saving != nil && g.saving.isLast || m.save(g, true)
}

// endGrace stops an attempt whose last checkpoint is committed, or whose grace period has expired.
func (m *Manager) endGrace(g *tracked, mode scheduler.Mode) {
	if g.needsNewerThan(g.OwnCheckpoint()) {
		g.grace = nil // AdvanceRequestedStop orders a newer save
		return
	}
	switch g.grace.kind {
	case graceGPUFailed:
		m.stopper.Fail(g.Gang, failure.GPUFailed, g.grace.why, g.grace.failedLane)
	case graceMaxRun:
		m.FailAtMaxRun(g.Gang)
	default:
		m.stopper.Preempt(g.Gang, g.grace.stop, mode)
	}
}

// expectedCommitTime estimates when the ordered checkpoint will be committed.
func (g *tracked) expectedCommitTime(now time.Time) time.Time {
	steps := time.Duration(g.saving.step-g.FastestStep()) * g.StepTime()
	return now.Add(stillToRun(steps, now.Sub(g.SteppedAt()), g.reportLag(now)) + g.Spec().Checkpoint.Cost)
}

// stillToRun returns the run time that remains until the step to save. stepsTime is the duration of all steps from
// the last reported step to that one. Some of those steps may already have run without being reported.
func stillToRun(stepsTime, sinceReport, reportLag time.Duration) time.Duration {
	return stepsTime - min(sinceReport, reportLag, max(stepsTime, 0))
}

// CancelStop lets an attempt in its grace period continue, unless a GPU has failed or the gang has reached max_run.
func (m *Manager) CancelStop(target *gangs.Gang) {
	g := m.track(target)
	if g.grace == nil || g.grace.is(graceGPUFailed) || g.grace.is(graceMaxRun) {
		return
	}
	g.grace = nil
	m.releaseRanks(g)
}

// releaseRanks lets a gang's ranks continue if they are waiting at the step that is being saved.
func (m *Manager) releaseRanks(g *tracked) {
	if s := g.saving; s != nil && s.isLast {
		s.isLast = false
		if g.IsOrdinaryProgram() { // an ordinary program's ranks never wait
			return
		}
		for _, l := range g.Lanes() {
			m.step.AddAction(msg.SaveRun{To: l.Keeper(), Run: g.Run(), Step: s.step})
		}
	}
}

// InGrace reports whether the attempt ends after its next checkpoint.
func (m *Manager) InGrace(g *gangs.Gang) bool { return m.peek(g).grace != nil }

// MustStop reports whether the attempt ends at a deadline, whether or not it has saved.
func (m *Manager) MustStop(g *gangs.Gang) bool { return m.peek(g).mustStop() }

// SavingAtMaxRun reports whether the attempt is in the grace period after max_run.
func (m *Manager) SavingAtMaxRun(g *gangs.Gang) bool { return m.peek(g).grace.is(graceMaxRun) }

// Preemptors returns the IDs of the gangs that have preempted a gang which is still saving.
func (m *Manager) Preemptors() map[gang.ID]bool {
	out := make(map[gang.ID]bool)
	for _, victim := range m.byGang {
		if victim.grace != nil {
			out[victim.grace.stop.For] = true
		}
	}
	return out
}

// StopReason returns the explanation of a stop with CauseStraggler or CauseSignalExit.
func (m *Manager) StopReason(g *gangs.Gang) string { return cmp.Or(m.peek(g).grace, new(grace)).why }

// MigrateOffStraggler stops an attempt after a checkpoint, and reports whether the checkpoint could be ordered.
func (m *Manager) MigrateOffStraggler(target *gangs.Gang, why string) bool {
	g := m.track(target)
	if !m.save(g, true) {
		return false
	}
	g.grace = &grace{kind: graceStraggler, stop: scheduler.Stop{ID: g.ID(), Attempt: g.Attempt(), Cause: CauseStraggler},
		deadline: m.step.Now().Add(g.Spec().StallTimeout()), why: "stopped to migrate off a straggler GPU: " + why}
	return true
}

// HandleGPUFailure fails an attempt because a GPU of lane l has failed. If a checkpoint is being uploaded, it first
// waits up to GPUFailureGrace for the checkpoint to become durable.
func (m *Manager) HandleGPUFailure(target *gangs.Gang, l *lanes.Lane, why string) {
	g := m.track(target)
	switch {
	case g.grace.is(graceGPUFailed): // another GPU failed first
	case m.Uploading(target) && g.State() == gang.Running:
		g.grace = &grace{kind: graceGPUFailed, deadline: m.step.Now().Add(GPUFailureGrace), failedLane: l, why: why}
	default:
		m.stopper.Fail(target, failure.GPUFailed, why, l)
	}
}

const (
	// CauseStraggler ends an attempt that migrates off a straggler GPU.
	CauseStraggler scheduler.Cause = "slow"
	// CauseShutdown ends an attempt with a member on a host that reboots or powers off.
	CauseShutdown scheduler.Cause = "shutdown"
	// maxRunGrace is the minimum time allowed for the last checkpoint after max_run.
	maxRunGrace = 10 * time.Second
	// MaxLastSave limits the duration of a last checkpoint. Otherwise a user could declare a high checkpoint cost in
	// order to run beyond max_run or a budget.
	MaxLastSave = 15 * time.Minute
	// maxRunStepWait limits the additional time that a runner gets after max_run to complete its current step.
	maxRunStepWait = time.Minute
)

// SaveAtMaxRun orders a last checkpoint, since periodic ones may be hours apart. It
// reports whether the gang should wait for it.
func (m *Manager) SaveAtMaxRun(target *gangs.Gang) bool {
	g := m.track(target)
	switch {
	case !g.CanSave() || !g.IsOrdinaryProgram() && !g.Spec().KeepsCheckpoints():
		return false
	case g.mustStop() && !g.grace.requested() || g.grace.is(graceGPUFailed): // the last save has already begun, and keeps its deadline
		g.grace.kind = graceMaxRun
		return true
	}
	saveTime := min(max(maxRunGrace, g.Spec().Checkpoint.Cost, 2*(g.SaveCost()+g.UploadTime())), MaxLastSave)
	g.grace = &grace{kind: graceMaxRun, deadline: m.step.Now().Add(min(g.StepTime(), maxRunStepWait) + saveTime)}
	return m.saveLast(g)
}

// FailAtMaxRun fails a gang for exceeding max_run.
func (m *Manager) FailAtMaxRun(g *gangs.Gang) {
	m.stopper.Fail(g, failure.Fatal, fmt.Sprintf("exceeded max_run of %s", g.Spec().MaxRun), nil)
}
