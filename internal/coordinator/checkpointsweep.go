package coordinator

import "github.com/gangd/gangd/internal/gang"

// CheckpointsListed names the gangs that have checkpoint data in the blob store.
type CheckpointsListed struct{ Gangs []gang.ID }

func (CheckpointsListed) input() {}

// sweep deletes data that appeared after a gang's checkpoints were deleted: a slow
// store can complete an upload that the keeper has cancelled. The data of unknown
// gangs is left to the doctor, because their records may yet be restored.
func (k *checkpointer) sweep(in CheckpointsListed) {
	for _, id := range in.Gangs {
		if g := k.gangs.get(id); g != nil && !g.rec.Saves {
			k.dropLate(id)
		}
	}
}
