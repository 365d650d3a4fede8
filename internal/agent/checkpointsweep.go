package agent

import (
	"context"
	"path"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
)

// checkpointSweepInterval is well below the 70 s after which an ended gang is
// archived at 14 gangs a second.
const checkpointSweepInterval = 20 * time.Second

// runCheckpointSweep tells the leader which gangs have checkpoint data, until ctx ends.
func (a *agent) runCheckpointSweep(ctx context.Context, log hclog.Logger) error {
	for retry.Sleep(ctx, checkpointSweepInterval) == nil {
		if !a.loop.Leading() {
			continue
		}
		gangs, err := gangsWithCheckpoints(ctx, a.blobs)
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
