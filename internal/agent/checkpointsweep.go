package agent

import (
	"context"
	"path"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// checkpointSweepInterval is well below the 70 s after which an ended gang is
// archived at 14 gangs a second.
const checkpointSweepInterval = 20 * time.Second

// checkpointSweepShare limits listing to this fraction of the time, because final checkpoints accumulate.
const checkpointSweepShare = 100

// runCheckpointSweep tells the leader which gangs have checkpoint data, until ctx ends.
func (a *agent) runCheckpointSweep(ctx context.Context, log hclog.Logger) error {
	pause := checkpointSweepInterval
	for retry.Sleep(ctx, pause) == nil {
		if !a.loop.Leading() {
			continue
		}
		began := time.Now()
		gangs, err := gangsWithCheckpoints(ctx, a.blobs)
		if err == nil {
			pause = min(max(checkpointSweepInterval, checkpointSweepShare*time.Since(began)), expiryInterval)
		}
		if err != nil && ctx.Err() == nil {
			log.Warn("failed to list checkpoints", "error", err)
		}
		if len(gangs) > 0 {
			a.loop.Observe(msg.CheckpointsListed{Gangs: gangs})
		}
	}
	return ctx.Err()
}

func gangsWithCheckpoints(ctx context.Context, blobs *blob.Store) ([]gang.ID, error) {
	folders, err := blobs.Folders(ctx, "checkpoints/")
	var gangs []gang.ID
	for _, folder := range folders {
		if id, err := gang.ParseID(path.Base(folder)); err == nil {
			gangs = append(gangs, id)
		}
	}
	return gangs, err
}

// gangsWithIntermediateCheckpoints omits the gangs whose final checkpoint is kept, which needs no record.
func gangsWithIntermediateCheckpoints(ctx context.Context, blobs *blob.Store) ([]gang.ID, error) {
	gangs, err := gangsWithCheckpoints(ctx, blobs)
	if err != nil {
		return nil, err
	}
	kept, err := checkpoint.KeptFinals(ctx, blobs)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(gangs, func(id gang.ID) bool {
		_, isKept := kept[id]
		return isKept
	}), nil
}
