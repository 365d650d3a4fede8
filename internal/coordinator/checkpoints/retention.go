package checkpoints

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// dropAgain is the backoff after a failed deletion.
const dropAgain = time.Minute

// GangEnded settles which checkpoints a gang keeps. They then last as long as the gang's other
// data, or until its retain has passed, and package lifetime deletes them.
func (k *Manager) GangEnded(of *gangs.Gang) {
	g := k.track(of)
	if !g.Saves() {
		return
	}
	if g.State() == gang.Succeeded || !g.NeedsCheckpoints() {
		k.gangs.ForgetLocalSaves(of, func(gang.LocalSave) bool { return true })
	}
	if g.NeedsCheckpoints() && len(g.writing) > 0 {
		k.list(g)
	}
	k.gangs.RetainCheckpoints(of)
	k.dropUnneeded(of)
}

// dropUnneeded deletes the checkpoints that a gang does not keep after its end.
func (k *Manager) dropUnneeded(g *gangs.Gang) {
	if g.Saves() && !g.NeedsCheckpoints() {
		k.drop(g.ID())
	}
}

// drop deletes a gang's checkpoints, other than the final one.
func (k *Manager) drop(id gang.ID) {
	action := msg.DropSaved{Gang: id}
	if g := k.gangs.Get(id); g != nil {
		action.Keep = g.FinalCheckpoint()
	}
	k.step.Act(action)
}

// RetryDeletions repeats the failed deletions that are due.
func (k *Manager) RetryDeletions() {
	for _, id := range step.SortedKeys(k.undropped) {
		if !k.step.Now().Before(k.undropped[id]) {
			delete(k.undropped, id)
			k.drop(id)
		}
	}
}

func (k *Manager) SavedDropped(in msg.SavedDropped) {
	if in.Err != nil {
		k.step.Note("failed to delete checkpoints of an ended gang; will retry", "gang", in.Gang, "error", in.Err)
		k.undropped[in.Gang] = k.step.Now().Add(dropAgain)
		return
	}
	if g := k.gangs.Get(in.Gang); g != nil && g.State().Terminal() {
		k.gangs.CheckpointsDeleted(g)
	}
}
