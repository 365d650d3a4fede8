package task

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// flushPoll is how often the driver looks for ended lanes to flush. Only those of tiers with lost_writer_wait need that.
const flushPoll = 5 * time.Second

// liveOrUnflushedLanes lists the lanes that can still change files. It returns nil if it cannot be sure.
func liveOrUnflushedLanes(stateDir string) *linkpb.LiveLanes {
	live := liveLanes(stateDir)
	unflushed, err := lane.Unflushed(stateDir)
	if live == nil || err != nil {
		return nil
	}
	live.Lanes = slices.Compact(slices.Sorted(slices.Values(append(live.Lanes, unflushed...))))
	return live
}

func (d *Driver) watchUnflushed(ctx context.Context, stateDir string) {
	for retry.Sleep(ctx, flushPoll) == nil {
		if err := d.flushEndedLanes(ctx, stateDir); err != nil {
			d.log.Warn("failed to flush the writes of ended lanes, so their gangs may stay held", "error", err)
		}
	}
}

// flushEndedLanes flushes the writes of the lanes that have ended. It blocks while a file server is unreachable.
func (d *Driver) flushEndedLanes(ctx context.Context, stateDir string) error {
	ended, err := lane.Unflushed(stateDir)
	if len(ended) == 0 {
		return err
	}
	live := liveLanes(stateDir)
	ended = slices.DeleteFunc(ended, func(id string) bool { return live == nil || slices.Contains(live.Lanes, id) })
	if len(ended) == 0 {
		return nil
	}
	d.log.Info("flushing the writes of ended lanes; this waits for every file server", "lanes", ended)
	// Use a child process, because a thread in sync(2) cannot be killed, and would keep the plugin from exiting.
	if err := exec.CommandContext(ctx, "sync").Run(); err != nil {
		return fmt.Errorf("sync: %w", err)
	}
	for _, id := range ended {
		err = errors.Join(err, lane.ClearUnflushed(stateDir, id))
	}
	mailbox.Notify(d.changed)
	return err
}
