package nomad

import (
	"context"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"
)

// laneLostAfter is how long Nomad keeps the lane of a client that misses its heartbeats.
// It is effectively forever: gangd decides when a lane is lost, and stops its job.
const laneLostAfter = 365 * 24 * time.Hour

// registerLane registers a new pinned parent whose allocation outlives missed heartbeats.
//
// Nomad before 1.8 ignores the disconnect block, and Nomad since 1.10 ignores max_client_disconnect, so registerLane
// sends both. The versions in between reject the combination, which only their error text reveals. It then retries
// with the disconnect block alone. The outcome is not cached, because Nomad may be upgraded at any time.
func (c *Client) registerLane(ctx context.Context, parent *api.Job) error {
	group := parent.TaskGroups[0]
	group.Disconnect = &api.DisconnectStrategy{
		LostAfter: new(laneLostAfter), Replace: new(false), Reconcile: new(api.ReconcileOptionKeepOriginal),
	}
	register := func(legacy *time.Duration) error {
		//lint:ignore SA1019 Nomad before 1.8 has no disconnect block.
		group.MaxClientDisconnect = legacy
		opts, cancel := writeOptions(ctx)
		defer cancel()
		// Index 0 means that the job must not exist.
		_, _, err := c.api.Jobs().EnforceRegister(parent, 0, opts)
		return err
	}
	err := register(new(laneLostAfter))
	if err != nil && strings.Contains(err.Error(), "host volumes cannot have an a") { // matches "access mode" and "attachment mode"
		dropVolumeModes(group)
		err = register(new(laneLostAfter))
	}
	if err != nil && strings.Contains(err.Error(), "max_client_disconnect") {
		return register(nil)
	}
	return err
}
