package task

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// virtualTask is a Nomad task that has no lane and no process: a handle or an uploadHold.
type virtualTask interface {
	Wait(context.Context) (plugin.ExitResult, error)
	Stop(context.Context)
	Status() plugin.TaskStatus
}

func (d *Driver) findVirtualTask(id string) virtualTask {
	if h := d.handles.Find(id); h != nil {
		return h
	}
	if hold, found := d.uploadHolds.Load(id); found {
		return hold.(*uploadHold)
	}
	return nil
}

// WaitTask implements nomadplugin.DriverPlugin.
func (d *Driver) WaitTask(ctx context.Context, id string) (plugin.ExitResult, error) {
	if h := d.findVirtualTask(id); h != nil {
		return h.Wait(ctx)
	}
	t, err := d.find(id)
	if err != nil {
		return plugin.ExitResult{}, err
	}
	exit, err := t.wait(ctx)
	if err != nil {
		return plugin.ExitResult{}, err
	}
	d.reportExit(ctx, t)
	if err := d.waitForUploads(ctx, t); err != nil {
		return plugin.ExitResult{}, err
	}
	return exitResult(exit), nil
}

func exitResult(e lane.Exit) plugin.ExitResult {
	return plugin.ExitResult{Code: e.Code, Signal: e.Signal, OOMKilled: e.OutOfMemory, Message: e.Message}
}

// StopTask implements nomadplugin.DriverPlugin.
func (d *Driver) StopTask(ctx context.Context, id string, timeout time.Duration, signal string) error {
	if h := d.findVirtualTask(id); h != nil {
		h.Stop(ctx)
		return nil
	}
	t, err := d.find(id)
	if err != nil {
		return err
	}
	t.stopRequested.Store(true)
	if err := t.stop(ctx, timeout, signal); err != nil {
		return fmt.Errorf("stop task %s: %w", id, err)
	}
	return nil
}

// destroyGrace is how long a keeper may take to send its last reports to gangd when its task is destroyed.
const destroyGrace = 2 * time.Second

// DestroyTask implements nomadplugin.DriverPlugin.
func (d *Driver) DestroyTask(ctx context.Context, id string, force bool) error {
	if hold, found := d.uploadHolds.LoadAndDelete(id); found {
		hold.(*uploadHold).end()
		return nil
	}
	if h := d.handles.Find(id); h != nil {
		d.handles.Destroy(h)
		return nil
	}
	t, err := d.find(id)
	if err != nil {
		return err
	}
	if _, ended := t.exited(); !ended {
		if !force {
			return fmt.Errorf("destroy task %s: still running; stop it first, or force it", id)
		}
		stopping, cancel := context.WithTimeout(ctx, destroyGrace)
		err := t.stop(stopping, 0, "")
		cancel()
		if err != nil {
			d.log.Warn("destroying a task that did not stop in time", "task", id, "error", err)
		}
	}
	if err := t.destroy(d.log); err != nil {
		return fmt.Errorf("destroy task %s: %w", id, err)
	}
	d.remove(t)
	return nil
}

// InspectTask implements nomadplugin.DriverPlugin.
func (d *Driver) InspectTask(ctx context.Context, id string) (plugin.TaskStatus, error) {
	if h := d.findVirtualTask(id); h != nil {
		return h.Status(), nil
	}
	t, err := d.find(id)
	if err != nil {
		return plugin.TaskStatus{}, err
	}
	status := plugin.TaskStatus{ID: t.id, Name: t.name, State: plugin.TaskRunning, StartedAt: t.startedAt}
	if exit, ended := t.exited(); ended {
		status.State = plugin.TaskExited
		status.CompletedAt = exit.At
		status.Exit = exitResult(exit)
		return status, nil
	}
	reply, err := t.dir.Call(ctx, lane.Request{Op: lane.OpStatus})
	if err == nil && reply.Status != nil {
		status.Attributes = map[string]string{
			"lane": reply.Status.Lane, "lane_state": reply.Status.State, "gang": reply.Status.Gang,
			"keeper_pid": fmt.Sprint(t.keeper.PID),
		}
	}
	return status, nil
}

// SignalTask implements nomadplugin.DriverPlugin.
func (d *Driver) SignalTask(ctx context.Context, id, signal string) error {
	t, err := d.find(id)
	if err != nil {
		return err
	}
	if _, err := t.dir.Call(ctx, lane.Request{Op: lane.OpSignal, Signal: signal}); err != nil {
		return fmt.Errorf("signal task %s: %w", id, err)
	}
	return nil
}

// ExecTask implements nomadplugin.DriverPlugin.
func (d *Driver) ExecTask(ctx context.Context, id string, command []string, timeout time.Duration) (plugin.ExecResult, error) {
	t, err := d.find(id)
	if err != nil {
		return plugin.ExecResult{}, err
	}
	reply, err := t.dir.Call(ctx, lane.Request{Op: lane.OpExec, Command: command, Timeout: timeout})
	if err == nil && reply.Exec == nil {
		err = errors.New("the keeper returned no result")
	}
	if err != nil {
		return plugin.ExecResult{}, fmt.Errorf("run a command in task %s: %w", id, err)
	}
	return plugin.ExecResult{
		Stdout: reply.Exec.Stdout, Stderr: reply.Exec.Stderr,
		Exit: plugin.ExitResult{Code: reply.Exec.Code, Signal: reply.Exec.Signal},
	}, nil
}
