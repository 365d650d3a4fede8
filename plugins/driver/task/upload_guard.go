package task

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// closingWait is how long lanes may take to close and spool their output. A drain does not wait for that
// before it stops system jobs.
const closingWait = time.Minute

// uploadGuard is a task without a process, which stops only once the node has finished its uploads.
// The Nomad Autoscaler ignores a system job when it selects an empty node, but removes the node only after that job has stopped.
type uploadGuard struct {
	driver   *Driver
	status   plugin.TaskStatus
	running  context.Context
	end      context.CancelFunc
	stopping sync.Once
}

func isUploadGuard(config plugin.TaskConfig) bool {
	var block taskBlock
	return config.DriverConfig.Decode(&block) == nil && block.AwaitUploads
}

func (d *Driver) startUploadGuard(config plugin.TaskConfig, at time.Time) (plugin.Started, error) {
	g := &uploadGuard{driver: d, status: plugin.TaskStatus{ID: config.ID, Name: config.Name, State: plugin.TaskRunning, StartedAt: at}}
	g.running, g.end = context.WithCancel(context.Background())
	if _, known := d.guards.LoadOrStore(config.ID, g); !known && strings.HasPrefix(config.JobID, taskconfig.HoldJobPrefix) {
		g.beginWait()
	}
	state, err := json.Marshal(driverState{UploadGuard: true, StartedAt: at})
	return plugin.Started{Version: stateVersion, State: state}, err
}

func (g *uploadGuard) Wait(ctx context.Context) (plugin.ExitResult, error) {
	select {
	case <-g.running.Done():
		return plugin.ExitResult{}, nil
	case <-ctx.Done():
		return plugin.ExitResult{}, ctx.Err()
	}
}

// Stop disregards kill_timeout, which Nomad limits to 30 seconds by default and leaves to the driver.
// It blocks, and with it the Nomad client's shutdown, which would otherwise end the task. A killed client repeats the call.
// A poststop task would not block, but Nomad 1.6 cannot restore one.
func (g *uploadGuard) Stop(ctx context.Context) {
	g.beginWait()
	_, _ = g.Wait(ctx) // it fails only if Nomad is gone
}

func (g *uploadGuard) beginWait() { g.stopping.Do(func() { go g.awaitUploads() }) }

func (g *uploadGuard) awaitUploads() {
	defer g.end()
	node, began := g.driver.node(), time.Now()
	ctx, cancel := context.WithTimeout(g.running, gang.UploadRetryPeriod)
	defer cancel()
	for g.driver.hasLanes() && time.Since(began) < closingWait || spool.Pending(node.StateDir) || spool.Failing(node.StateDir) {
		if err := retry.Sleep(ctx, max(shutdownPoll, time.Since(began)/500)); err != nil {
			g.driver.log.Warn("stopped waiting for the upload of partial output and logs", "task", g.status.ID, "error", err)
			return
		}
	}
}

func (g *uploadGuard) Status() plugin.TaskStatus {
	status := g.status
	if g.running.Err() != nil {
		status.State = plugin.TaskExited
	}
	return status
}

func (d *Driver) hasLanes() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.tasks) > 0
}
