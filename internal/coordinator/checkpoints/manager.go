// Package checkpoints runs the checkpoint protocol, from the order to save until deletion.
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
	Fail(g *gangs.Gang, kind failure.Kind, why string, of *lanes.Lane)
	Preempt(g *gangs.Gang, d scheduler.Stop, mode scheduler.Mode)
}

// Manager orders and commits saves, and finds and deletes checkpoints in the blob store.
type Manager struct {
	step      *step.Step
	engine    *feed.Engine
	gangs     *gangs.Table
	queue     Queue
	estimator *estimates.Estimator

	stopper Stopper
	fence   gang.Fence
	byGang  map[*gangs.Gang]*tracked

	// undropped says when to retry deleting the checkpoints of ended gangs.
	undropped map[gang.ID]time.Time
	// unlisted says when to retry a failed listing.
	unlisted map[gang.ID]time.Time
	// uploading has the gangs that may have local saves.
	uploading map[gang.ID]*tracked
}

// New returns the manager of the term with the given fence.
func New(s *step.Step, engine *feed.Engine, table *gangs.Table, queue Queue, times *estimates.Estimator, stopper Stopper, fence gang.Fence) *Manager {
	return &Manager{
		step: s, engine: engine, gangs: table, queue: queue, estimator: times, stopper: stopper, fence: fence, byGang: make(map[*gangs.Gang]*tracked),
		undropped: make(map[gang.ID]time.Time), unlisted: make(map[gang.ID]time.Time), uploading: make(map[gang.ID]*tracked),
	}
}

// checkpointState is the checkpoint activity of one attempt.
type checkpointState struct {
	grace  *grace  // nil unless the attempt ends after its last checkpoint
	saving *saving // nil if no checkpoint is in progress
	// writing are the checkpoints whose manifests are being written.
	writing []gang.Saved
	// saveAt is when the next checkpoint may begin.
	saveAt time.Time
	// passiveAt is when one may begin that sends no signal; zero for never.
	passiveAt time.Time
	// startupStep is a checkpoint that may hold only what the program writes at every start, or 0.
	startupStep int
	// interruption is set once a rank has exited in response to a checkpoint signal.
	interruption string
	// killedBy has bit N set if that signal, N, killed it.
	killedBy uint64
	// handlersReady is true once all members have had a handler.
	handlersReady bool
	// memberFinishedAt is when a member of a plain program was first found to have finished.
	memberFinishedAt time.Time
	// wholeStep is the last step whose save was found whole on the nodes' disks, or 0.
	wholeStep int
	// answered is true once a signal has led to a checkpoint.
	answered bool
}

// tracked is a gang with the state of its checkpoints.
type tracked struct {
	*gangs.Gang
	checkpointState
	listing      checkpointListing
	verification checkpointVerification
	// uploads are those of its local saves, by their attempt.
	uploads map[int]*upload
}

// track returns the state of a gang, or nil for nil.
func (k *Manager) track(of *gangs.Gang) *tracked {
	if of == nil {
		return nil
	}
	k.step.Gangs.Wake(of.ID())
	if k.byGang[of] == nil {
		k.byGang[of] = &tracked{Gang: of}
	}
	return k.byGang[of]
}

// peek is track for queries. It creates no state, and its result must not be modified.
func (k *Manager) peek(g *gangs.Gang) *tracked { return cmp.Or(k.byGang[g], &untracked) }

var untracked tracked

// Forget drops the state of a gang that has left Consul.
func (k *Manager) Forget(g *gangs.Gang) {
	delete(k.byGang, g)
	delete(k.uploading, g.ID())
}

// Launched begins a new attempt.
func (k *Manager) Launched(g *gangs.Gang) {
	k.track(g).checkpointState = checkpointState{}
	if strings.HasPrefix(g.CheckpointError(), unsentPrefix) { // about the last attempt's members
		k.gangs.CheckpointFailed(g, "")
	}
}

// Stopped ends the attempt's grace period.
func (k *Manager) Stopped(g *gangs.Gang) { k.track(g).grace = nil }

// Requeued looks for the checkpoints whose commits were not acknowledged.
func (k *Manager) Requeued(of *gangs.Gang) {
	if g := k.track(of); len(g.writing) > 0 {
		k.list(g)
	}
}

// Restored resumes the commit, listing or deletion of a gang's checkpoints after a failover.
func (k *Manager) Restored(g *gangs.Gang) {
	if len(g.LocalSaves()) > 0 {
		k.uploading[g.ID()] = k.track(g)
	}
	if g.Saves() && g.State().Placed() || g.Unlisted() != 0 && g.NeedsCheckpoints() {
		k.list(k.track(g))
	}
	k.dropUnneeded(g)
}

// RunsPlainProgram schedules the checkpoints of an attempt whose ranks report no steps.
func (k *Manager) RunsPlainProgram(of *gangs.Gang) {
	if g := k.track(of); !g.Plain() {
		k.gangs.RunsPlainProgram(of)
		g.saveAt = k.step.Now().Add(g.saveEvery())
		g.passiveAt = k.step.Now().Add(firstLook)
		k.reportSuspension(g)
	}
}

// StartupStep is a checkpoint that may hold only what the program writes at every start, or 0.
func (k *Manager) StartupStep(g *gangs.Gang) int { return k.peek(g).startupStep }

// Uploading reports whether the ranks have reached a save, which is not durable yet.
func (k *Manager) Uploading(g *gangs.Gang) bool {
	s := k.peek(g).saving
	return s != nil && s.phase != saveOrdered
}

// Busy says whether a checkpoint keeps the ranks from making progress.
func (k *Manager) Busy(of *gangs.Gang) rankhealth.Busy {
	switch g := k.peek(of); {
	case g.grace != nil && !g.grace.is(gracePatient) || g.saving != nil && g.saving.hold:
		return rankhealth.Held
	case g.saving != nil && g.FastestStep() >= g.saving.step:
		return rankhealth.Saving
	}
	return rankhealth.Free
}
