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

// GangEnded decides which checkpoints an ended gang keeps. They last as long as the gang's other data, or until its
// retain period has passed. Package lifetime then deletes them.
func (k *Manager) GangEnded(target *gangs.Gang) {
	g := k.track(target)
	if !g.Saves() {
		return
	}
	if g.State() == gang.Succeeded || !g.NeedsCheckpoints() {
		k.gangs.DropLocalSaves(target, func(gang.LocalSave) bool { return true })
	}
	if g.NeedsCheckpoints() && len(g.committing) > 0 {
		k.listCheckpoints(g)
	}
	k.gangs.RetainCheckpoints(target)
	k.deleteUnneeded(target)
}

// deleteUnneeded deletes the checkpoints that a gang does not keep after its end.
func (k *Manager) deleteUnneeded(g *gangs.Gang) {
	if g.Saves() && !g.NeedsCheckpoints() {
		k.deleteCheckpoints(g.ID())
	}
}

// deleteCheckpoints deletes a gang's checkpoints, other than the final one.
func (k *Manager) deleteCheckpoints(id gang.ID) {
	action := msg.DropSaved{Gang: id}
	if g := k.gangs.Get(id); g != nil {
		action.Keep = g.FinalCheckpoint()
	}
	k.step.Act(action)
}

// RetryDeletions repeats the failed deletions that are due.
func (k *Manager) RetryDeletions() {
	for _, id := range step.SortedKeys(k.deleteRetryAt) {
		if !k.step.Now().Before(k.deleteRetryAt[id]) {
			delete(k.deleteRetryAt, id)
			k.deleteCheckpoints(id)
		}
	}
}

// SavedDropped applies the result of a deletion, and schedules a retry if it failed.
func (k *Manager) SavedDropped(in msg.SavedDropped) {
	if in.Err != nil {
		k.step.Log("failed to delete checkpoints of an ended gang; will retry", "gang", in.Gang, "error", in.Err)
		k.deleteRetryAt[in.Gang] = k.step.Now().Add(deleteBackoff)
		return
	}
	if g := k.gangs.Get(in.Gang); g != nil && g.State().Terminal() {
		k.gangs.CheckpointsDeleted(g)
	}
}
