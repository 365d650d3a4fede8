package checkpoints

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// retainedInterval is how often retained checkpoints are checked for expiry.
	retainedInterval = time.Minute
	// dropAgain is the backoff after a failed deletion.
	dropAgain = time.Minute
	// MaxClockError is the clock skew between the leader and the nodes above which nothing expires.
	MaxClockError = time.Hour
)

// GangEnded retains or deletes the checkpoints of a gang that has just ended.
func (k *Manager) GangEnded(of *gangs.Gang) {
	g := k.track(of)
	mayHaveSaved := len(g.Saved()) > 0 || g.HasOwnRejected() || len(g.writing) > 0 || g.Unlisted() != 0
	if retention := g.CheckpointRetention(); retention > 0 && mayHaveSaved {
		if len(g.writing) > 0 {
			k.list(g)
		}
		k.gangs.RetainCheckpoints(of, retention)
	}
	k.dropSaved(of)
}

// ExpireRetained deletes retained checkpoints that have expired, except
// those that another gang depends on. clockError is this agent's offset from the nodes' clocks.
func (k *Manager) ExpireRetained(clockError func() time.Duration) {
	if len(k.retained) == 0 || !k.step.Deciding() || k.step.Now().Before(k.expireAt) {
		return
	}
	k.expireAt = k.step.Now().Add(retainedInterval)
	if clockError().Abs() > MaxClockError {
		return
	}
	inUse, all := k.gangs.InheritedFrom(), k.retained
	k.retained = nil
	for _, g := range all {
		if !inUse[g.ID()] && g.RetainedUntil() <= gang.Millis(k.step.Now()) {
			k.gangs.EndRetention(g)
		}
		k.dropSaved(g)
	}
}

// EndRetention deletes a gang's retained checkpoints now.
func (k *Manager) EndRetention(g *gangs.Gang) {
	k.retained = slices.DeleteFunc(k.retained, func(other *gangs.Gang) bool { return other == g })
	k.gangs.EndRetention(g)
	k.dropSaved(g)
}

// Sweep deletes data that appeared after a gang's checkpoints were deleted: a slow
// store can complete an upload that the keeper has cancelled. The data of unknown
// gangs is left to the doctor, because their records may yet be restored.
func (k *Manager) Sweep(in msg.CheckpointsListed) {
	for _, id := range in.Gangs {
		g := k.gangs.Get(id)
		if g != nil && !g.Saves() && !g.NeedsCheckpoints() && g.FinalCheckpoint() == nil {
			k.drop(id)
		}
	}
}

// dropSaved removes the checkpoints of a gang that has ended, now or when their retention ends.
func (k *Manager) dropSaved(g *gangs.Gang) {
	if g.RetainedUntil() != 0 {
		k.retained = append(k.retained, g)
	} else if g.Saves() {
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
