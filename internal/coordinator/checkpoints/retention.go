package checkpoints

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// deleteBackoff is the delay before retrying a failed deletion.
const deleteBackoff = time.Minute

// HandleGangEnd decides which checkpoints an ended gang keeps. They last as long as the gang's other data, or until its
// retain period has passed. Package lifetime then deletes them.
func (m *Manager) HandleGangEnd(target *gangs.Gang) {
	g := m.track(target)
	if !g.HasCheckpointData() {
		return
	}
	if g.State() == gang.Succeeded || !g.NeedsCheckpoints() {
		m.gangs.DropLocalSaves(target, func(gang.LocalSave) bool { return true })
	}
	if g.NeedsCheckpoints() && len(g.committing) > 0 {
		m.listCheckpoints(g)
	}
	m.gangs.RetainCheckpoints(target)
	m.deleteUnneeded(target)
}

// deleteUnneeded deletes the checkpoints that a gang does not keep after its end.
func (m *Manager) deleteUnneeded(g *gangs.Gang) {
	if g.HasCheckpointData() && !g.NeedsCheckpoints() {
		m.deleteCheckpoints(g.ID())
	}
}

// deleteCheckpoints deletes a gang's checkpoints, other than the final one.
func (m *Manager) deleteCheckpoints(id gang.ID) {
	action := msg.DropSaved{Gang: id}
	if g := m.gangs.Get(id); g != nil {
		action.Keep = g.FinalCheckpoint()
	}
	m.step.AddAction(action)
}

// RetryDeletions repeats the failed deletions that are due.
func (m *Manager) RetryDeletions() {
	for _, id := range step.SortedKeys(m.deleteRetryAt) {
		if !m.step.Now().Before(m.deleteRetryAt[id]) {
			delete(m.deleteRetryAt, id)
			m.deleteCheckpoints(id)
		}
	}
}

// HandleDeletionResult applies the result of a deletion, and schedules a retry if it failed.
func (m *Manager) HandleDeletionResult(in msg.SavedDropped) {
	if in.Err != nil {
		m.step.Log("failed to delete checkpoints of an ended gang; will retry", "gang", in.Gang, "error", in.Err)
		m.deleteRetryAt[in.Gang] = m.step.Now().Add(deleteBackoff)
		return
	}
	if g := m.gangs.Get(in.Gang); g != nil && g.State().Terminal() {
		m.gangs.MarkCheckpointsDeleted(g)
	}
}
