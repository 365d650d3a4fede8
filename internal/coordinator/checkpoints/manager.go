// Package checkpoints runs the leader's side of the checkpoint protocol. It orders saves, commits them, chooses the
// checkpoint to resume from, and deletes checkpoints.
//
// A runner saves at a step that the leader names. An ordinary program, which has protocol "none", saves on a signal or on
// its own schedule: see barrier.go.
package checkpoints

import (
	"cmp"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/estimates"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Stopper ends an attempt that has waited for its last checkpoint.
type Stopper interface {
	Fail(g *gangs.Gang, kind failure.Kind, why string, culprit *lanes.Lane)
	Preempt(g *gangs.Gang, stop scheduler.Stop, mode scheduler.Mode)
}

// Manager orders and commits saves, and finds and deletes checkpoints in the blob store. It holds the in-memory
// checkpoint state of each gang. An attempt has at most one save in progress.
type Manager struct {
	step      *step.Step
	engine    *feed.Engine
	gangs     *gangs.Table
	queue     Queue
	estimator *estimates.Estimator

	stopper Stopper
	fence   gang.Fence
	byGang  map[*gangs.Gang]*tracked

	// deleteRetryAt holds when to retry deleting the checkpoints of each ended gang.
	deleteRetryAt map[gang.ID]time.Time
	// listRetryAt holds when to retry each failed listing.
	listRetryAt map[gang.ID]time.Time
	// uploading holds the gangs that may have local saves.
	uploading map[gang.ID]*tracked
}

// New returns the manager of the term with the given fence.
func New(s *step.Step, engine *feed.Engine, table *gangs.Table, queue Queue, estimator *estimates.Estimator, stopper Stopper, fence gang.Fence) *Manager {
	return &Manager{
		step: s, engine: engine, gangs: table, queue: queue, estimator: estimator, stopper: stopper, fence: fence, byGang: make(map[*gangs.Gang]*tracked),
		deleteRetryAt: make(map[gang.ID]time.Time), listRetryAt: make(map[gang.ID]time.Time), uploading: make(map[gang.ID]*tracked),
	}
}

// checkpointState is the checkpoint activity of one attempt.
type checkpointState struct {
	grace  *grace  // nil unless the attempt is to end after its next checkpoint
	saving *saving // nil if no checkpoint is in progress
	// committing holds the checkpoints whose manifests are being written.
	committing []gang.Saved
	// saveAt is when the next checkpoint may begin.
	saveAt time.Time
	// passiveAt is when the next passive checkpoint may start, or zero if none is scheduled. A passive checkpoint
	// sends no signal.
	passiveAt time.Time
	// startupStep is the step of a checkpoint that may not be a real save, because it may hold only files that the
	// program writes at every start. It is 0 if there is none.
	startupStep int
	// interruption is the attempt's stop reason. It is set once a rank has exited in response to a checkpoint signal.
	interruption string
	// killedBy has bit N set if that rank was killed by the checkpoint signal with the number N.
	killedBy uint64
	// handlersReady is true once all members have reported a handler for the checkpoint signal.
	handlersReady bool
	// memberFinishedAt is when a member of an ordinary program was first found to have finished.
	memberFinishedAt time.Time
	// completeStep is the last step whose save was found complete on the nodes' disks, or 0.
	completeStep int
	// signalSucceeded is true once a signal has led to a checkpoint.
	signalSucceeded bool
}

// tracked is a gang with the state of its checkpoints.
type tracked struct {
	*gangs.Gang
	checkpointState
	listing      checkpointListing
	verification checkpointVerification
	// uploads holds the uploads of the gang's local saves, keyed by attempt.
	uploads map[int]*upload
}

// track returns a gang's checkpoint state, which it creates on first use, and wakes the gang's timer. It returns nil
// for a nil gang.
func (m *Manager) track(target *gangs.Gang) *tracked {
	if target == nil {
		return nil
	}
	m.step.Gangs.Wake(target.ID())
	if m.byGang[target] == nil {
		m.byGang[target] = &tracked{Gang: target}
	}
	return m.byGang[target]
}

// peek is like track, but for queries. It creates no state, and its result must not be modified.
func (m *Manager) peek(g *gangs.Gang) *tracked { return cmp.Or(m.byGang[g], &untracked) }

var untracked tracked

// Remove drops the state of a gang that was deleted from Consul.
func (m *Manager) Remove(g *gangs.Gang) {
	delete(m.byGang, g)
	delete(m.uploading, g.ID())
}

// ResetForAttempt resets the checkpoint state for a new attempt.
func (m *Manager) ResetForAttempt(g *gangs.Gang) {
	m.track(g).checkpointState = checkpointState{}
	if strings.HasPrefix(g.CheckpointError(), unsentPrefix) { // that error was about the previous attempt's members
		m.gangs.RecordCheckpointError(g, "")
	}
}

// HandleAttemptStopped ends the attempt's grace period.
func (m *Manager) HandleAttemptStopped(g *gangs.Gang) { m.track(g).grace = nil }

// HandleRequeue lists a requeued gang's checkpoints in the blob store if any commit was not acknowledged.
func (m *Manager) HandleRequeue(target *gangs.Gang) {
	if g := m.track(target); len(g.committing) > 0 {
		m.listCheckpoints(g)
	}
}

// ResumeAfterFailover resumes the commit, listing or deletion of a gang's checkpoints after a failover.
func (m *Manager) ResumeAfterFailover(g *gangs.Gang) {
	if len(g.LocalSaves()) > 0 {
		m.uploading[g.ID()] = m.track(g)
	}
	if g.HasCheckpointData() && g.State().Placed() || g.UnlistedAttempt() != 0 && g.NeedsCheckpoints() {
		m.listCheckpoints(m.track(g))
	}
	m.deleteUnneeded(g)
}

// MarkOrdinaryProgram schedules the checkpoints of an attempt whose ranks report no steps.
func (m *Manager) MarkOrdinaryProgram(target *gangs.Gang) {
	if g := m.track(target); !g.IsOrdinaryProgram() {
		m.gangs.MarkOrdinaryProgram(target)
		g.saveAt = m.step.Now().Add(g.saveEvery())
		g.passiveAt = m.step.Now().Add(firstPollDelay)
		m.reportSuspension(g)
	}
}

// StartupStep returns the step of a checkpoint that may hold only files that the program writes at every start, or 0.
func (m *Manager) StartupStep(g *gangs.Gang) int { return m.peek(g).startupStep }

// Uploading reports whether the ranks have reached the step of a save that is not durable yet.
func (m *Manager) Uploading(g *gangs.Gang) bool {
	s := m.peek(g).saving
	return s != nil && s.phase != saveOrdered
}

// Busy returns whether a checkpoint currently keeps the ranks from making progress, and how. Hang detection allows for that.
func (m *Manager) Busy(target *gangs.Gang) rankhealth.Busy {
	switch g := m.peek(target); {
	case g.grace != nil && !g.grace.is(gracePatient) || g.saving != nil && g.saving.isLast:
		return rankhealth.Held
	case g.saving != nil && g.FastestStep() >= g.saving.step:
		return rankhealth.Saving
	}
	return rankhealth.Free
}
