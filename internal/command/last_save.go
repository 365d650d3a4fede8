package command

import (
	"context"
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/retry"
)

// lastSavePoll is how often a command checks whether a gang's last save has been uploaded.
const lastSavePoll = 500 * time.Millisecond

// awaitLastSave returns once the blob store has the save with which a gang has stopped. If the gang runs
// again, any stored checkpoint will do.
func (t *terminal) awaitLastSave(ctx context.Context, c *client.Client, id string) error {
	for announced := false; ; announced = true {
		g, err := c.Gang(ctx, id)
		if err != nil {
			return err
		}
		if g.UploadingCheckpoint == nil || g.State == client.Running && len(g.Checkpoints) > 0 {
			return nil
		}
		if !announced {
			fmt.Fprintf(t.err, "Waiting for the nodes of %s to upload its last save\n", id)
		}
		if err := retry.Sleep(ctx, lastSavePoll); err != nil {
			return err
		}
	}
}
