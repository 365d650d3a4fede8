package task

import (
	"context"
	"encoding/json"
	"time"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/spool"
)

const (
	// awaitUploadsAttribute makes a task an uploadGuard.
	awaitUploadsAttribute = "await_uploads"
	// closingWait is how long lanes may take to close and spool their output. A drain does not wait for that
	// before it stops system jobs.
	closingWait = time.Minute
)

// uploadGuard is a task without a process, which stops only once the node has finished its uploads.
// The Nomad Autoscaler ignores a system job when it selects an empty node, but removes the node only after that job has stopped.
type uploadGuard struct {
	driver  *Driver
	status  plugin.TaskStatus
	running context.Context
	end     context.CancelFunc
}

func isUploadGuard(config plugin.TaskConfig) bool {
	var block taskBlock
	return config.DriverConfig.Decode(&block) == nil && block.AwaitUploads
}

func (d *Driver) startUploadGuard(config plugin.TaskConfig, at time.Time) (plugin.Started, error) {
	g := &uploadGuard{driver: d, status: plugin.TaskStatus{ID: config.ID, Name: config.Name, State: plugin.TaskRunning, StartedAt: at}}
	g.running, g.end = context.WithCancel(context.Background())
	d.guards.LoadOrStore(config.ID, g)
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
func (g *uploadGuard) Stop(ctx context.Context) {
	defer g.end()
	node, began := g.driver.node(), time.Now()
	limits, _ := node.partialOutputLimits() // decodeNodeConfig has checked them
	ctx, cancel := context.WithTimeout(ctx, limits.Timeout+2*closingWait)
	defer cancel()
	for g.driver.hasLanes() && time.Since(began) < closingWait || spool.Pending(node.StateDir) {
		if err := retry.Sleep(ctx, shutdownPoll); err != nil {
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
