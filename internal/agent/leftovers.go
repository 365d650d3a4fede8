package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/retry"
)

const leftoverSweepInterval = time.Minute

// runLeftoverSweep purges the jobs that Nomad will not garbage-collect, while this agent is the leader. It runs until ctx ends.
func (a *agent) runLeftoverSweep(ctx context.Context, log hclog.Logger) error {
	for retry.Sleep(ctx, leftoverSweepInterval) == nil {
		if !a.loop.Leading() {
			continue
		}
		found, err := findLeftovers(ctx, a.nomad, a.loop.Census)
		err = errors.Join(err, a.nomad.PurgeEndedHolds(ctx, time.Now().Add(-leftoverSweepInterval)))
		for _, f := range found {
			if f.Job != "" {
				log.Info("purging the stopped job of a lane whose node was disconnected", "job", f.Job)
				err = errors.Join(err, a.nomad.PurgeLeftover(ctx, f.Job))
			}
		}
		if err != nil && ctx.Err() == nil {
			log.Warn("failed to purge stopped jobs; will retry", "error", err)
		}
	}
	return ctx.Err()
}

// findLeftovers returns a finding for each stopped lane job of this installation that Nomad will not garbage-collect.
// It sets Finding.Job if the job can be purged. It skips the jobs of lanes that still have a record, because a lost
// lane needs its allocation until its processes are known to be gone.
func findLeftovers(ctx context.Context, nomadClient *nomad.Client, takeCensus func(context.Context) (coordinator.Census, error)) (out []client.Finding, _ error) {
	var censusErr error
	var installation gang.Installation
	recordedLanes := sync.OnceValue(func() map[gang.LaneID]bool { // runs after Nomad's first listing, and only if that contains a job
		census, err := takeCensus(ctx)
		ids := make(map[gang.LaneID]bool, len(census.Lanes))
		for _, l := range census.Lanes {
			ids[l.ID] = true
		}
		installation = census.Installation
		censusErr = err
		return ids
	})
	leftovers, err := nomadClient.Leftovers(ctx, func(id gang.LaneID) bool {
		return !recordedLanes()[id] && censusErr == nil && id.Installation() == installation
	})
	for _, l := range leftovers {
		f := client.Finding{Where: "nomad", Problem: fmt.Sprintf("job %s was stopped, but stays pending because its node was disconnected", l.Job)}
		if l.MayRun {
			f.Advice = "its processes may still run; gangd purges it after the node has returned, or was purged from Nomad"
		} else {
			f.Job = l.Job
			f.Advice = "gangd purges it within a minute, and `gangd doctor -fix` at once"
		}
		out = append(out, f)
	}
	return out, errors.Join(err, censusErr)
}
