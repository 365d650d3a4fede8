package task

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// uploadPoll is how often the driver looks for changes in the spool.
const uploadPoll = time.Second

func hasUploads(stateDir string) bool {
	return spool.HasPendingUploads(stateDir) || spool.HasFailingUploads(stateDir)
}

// lingerPoll is how soon a closed lane's task ends after the node's uploads, or after Nomad has stopped it.
const lingerPoll = 50 * time.Millisecond

// waitForUploads keeps the task of a closed lane running while the node has uploads, so that a drain waits for them.
// The leader stops the lane's job as soon as a gang needs its GPUs, or another job keeps the node in use.
func (d *Driver) waitForUploads(ctx context.Context, t *task) error {
	for d.uploaderRunning.Load() && !t.stopRequested.Load() && spool.HasRuns(d.currentConfig().StateDir) {
		if err := retry.Sleep(ctx, lingerPoll); err != nil {
			return err
		}
	}
	return nil
}

// reportUploads keeps taskconfig.UploadingAttribute current until ctx ends. Unchanged fingerprints are not sent. Each
// change makes Nomad evaluate all jobs of the node, so the attribute stays true while lanes run.
func (d *Driver) reportUploads(ctx context.Context, fingerprint plugin.Fingerprint, report func(plugin.Fingerprint)) error {
	for uploading := false; ; {
		state := d.currentConfig().StateDir
		uploading = uploading && d.runsLanes() || hasUploads(state)
		fingerprint.Attributes = maps.Clone(fingerprint.Attributes)
		fingerprint.Attributes[taskconfig.UploadingAttribute] = plugin.BoolAttribute(uploading)
		report(fingerprint)
		if err := retry.Sleep(ctx, uploadPoll); err != nil {
			return err
		}
	}
}

func (d *Driver) runsLanes() bool {
	d.mu.Lock()
	tasks := slices.Collect(maps.Values(d.tasks))
	d.mu.Unlock()
	return slices.ContainsFunc(tasks, func(t *task) bool { return t.keeper.Alive() })
}

// uploadHold is a task without a process. It occupies its node until the node has finished its uploads.
type uploadHold struct {
	driver  *Driver
	status  plugin.TaskStatus
	running context.Context
	end     context.CancelFunc
}

func isUploadHold(config plugin.TaskConfig) bool {
	var block taskBlock
	return config.DriverConfig.Decode(&block) == nil && block.AwaitUploads
}

func (d *Driver) startUploadHold(config plugin.TaskConfig, at time.Time) (plugin.Started, error) {
	hold := &uploadHold{driver: d, status: plugin.TaskStatus{ID: config.ID, Name: config.Name, State: plugin.TaskRunning, StartedAt: at}}
	hold.running, hold.end = context.WithCancel(context.Background())
	if _, known := d.uploadHolds.LoadOrStore(config.ID, hold); !known {
		go hold.awaitUploads()
	}
	state, err := json.Marshal(driverState{UploadHold: true, StartedAt: at})
	return plugin.Started{Version: stateVersion, State: state}, err
}

func (hold *uploadHold) Wait(ctx context.Context) (plugin.ExitResult, error) {
	select {
	case <-hold.running.Done():
		return plugin.ExitResult{}, nil
	case <-ctx.Done():
		return plugin.ExitResult{}, ctx.Err()
	}
}

func (hold *uploadHold) Stop(context.Context) { hold.end() }

func (hold *uploadHold) awaitUploads() {
	defer hold.end()
	for hasUploads(hold.driver.currentConfig().StateDir) {
		if retry.Sleep(hold.running, uploadPoll) != nil {
			return
		}
	}
}

func (hold *uploadHold) Status() plugin.TaskStatus {
	status := hold.status
	if hold.running.Err() != nil {
		status.State = plugin.TaskExited
	}
	return status
}
