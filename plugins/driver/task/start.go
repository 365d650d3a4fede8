package task

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// stateVersion is the version of driverState's format.
	stateVersion = 1
	// startTimeout is how long a new keeper may take to respond.
	startTimeout = 10 * time.Second
	startPoll    = 5 * time.Millisecond
	// maxLogBytes is how much of a keeper's log an error may quote.
	maxLogBytes = 2 << 10
	// maxKeeperCores caps a keeper's GOMAXPROCS, and is enough to hash and upload a checkpoint. At its start, the Go
	// runtime allocates memory for each core that it may use. Without the cap, that would almost double a keeper's
	// size on a GPU server.
	maxKeeperCores = 16
)

// driverState is the state that Nomad stores for a task, and passes to RecoverTask.
type driverState struct {
	Dir       lane.Dir    `json:"dir"`
	Keeper    process.Ref `json:"keeper"`
	StartedAt time.Time   `json:"started_at"`
	// Handle is set for a task that represents a gang. It has no directory or keeper.
	Handle bool `json:"handle,omitempty"`
	// UploadHold is set for an uploadHold, which also has no directory or keeper.
	UploadHold bool `json:"upload_guard,omitempty"`
}

// StartTask implements nomadplugin.DriverPlugin. Nomad repeats the call for the same task if the plugin's process
// died during it. The driver then adopts the task's keeper, if that is alive.
func (d *Driver) StartTask(ctx context.Context, config plugin.TaskConfig) (started plugin.Started, err error) {
	if isHandle(config) {
		return d.startHandle(config)
	}
	if isUploadHold(config) {
		return d.startUploadHold(config, time.Now())
	}
	if err := d.namespace.check(ctx, config.Namespace); err != nil { // before anything is mounted or started as root
		return started, err
	}
	if err := checkPinning(config); err != nil {
		return started, err
	}
	mounts, err := mountsOf(config, d.currentConfig().StateDir)
	if err != nil {
		return started, err
	}
	if err := d.prepareAllocDir(config); err != nil {
		d.selfCheck.afterFailedStart(ctx, d.currentConfig().StateDir, d.currentConfig().volume(filepath.Dir(config.AllocDir)).Low())
		return started, err
	}
	alloc := allocdir.Dir(config.AllocDir)
	err = withMounts(alloc, config.Name, mounts, func() (err error) { // the command may be on a volume
		started, err = d.start(ctx, config, mounts)
		return err
	})
	if err != nil && alloc.Guarded() { // Nomad will not call DestroyTask, so clean up here
		leftover := newTask(config, lane.DirOf(d.currentConfig().StateDir, config.ID), process.Ref{}, time.Time{})
		err = errors.Join(err, leftover.destroy(d.log))
	}
	return started, err
}

func (d *Driver) start(ctx context.Context, config plugin.TaskConfig, mounts []lane.Mount) (plugin.Started, error) {
	node := d.currentConfig()
	if node.AdvertiseAddr == "" {
		node.AdvertiseAddr, _ = d.address.find(ctx, node, routeSource)
	}
	c, err := laneConfig(config, node.keeperSettings())
	if err != nil {
		return plugin.Started{}, err
	}
	volume := node.volume(filepath.Dir(config.AllocDir))
	d.disk.Watch(volume.Dir)
	c.Mounts = mounts
	c.Disk = laneDisk(config, volume)
	dir := lane.DirOf(node.StateDir, config.ID)
	k, err := d.startKeeper(ctx, dir, c)
	// Check only after the keeper has started, so that either this start sees the shutdown, or drainHost sees the keeper.
	if err == nil && announcedShutdown(node.StateDir) != nil {
		err = errShuttingDown
	}
	if err != nil {
		d.selfCheck.afterFailedStart(ctx, node.StateDir, volume.Low())
		// Nomad will not call DestroyTask, so nothing may be left behind.
		leftover := &task{id: config.ID, dir: dir, keeper: k.Ref}
		return plugin.Started{}, errors.Join(fmt.Errorf("start the keeper of lane %s: %w", c.Lane, err), leftover.destroy(d.log))
	}
	state, err := json.Marshal(driverState{Dir: dir, Keeper: k.Ref, StartedAt: k.StartedAt})
	if err != nil {
		return plugin.Started{}, err
	}
	d.add(newTask(config, dir, k.Ref, k.StartedAt))
	return plugin.Started{Version: stateVersion, State: state}, nil
}

func (d *Driver) startKeeper(ctx context.Context, dir lane.Dir, c lane.Config) (lane.Keeper, error) {
	lock, err := dir.Lock()
	if errors.Is(err, lane.ErrLocked) {
		return awaitKeeper(ctx, dir, nil)
	}
	if err != nil {
		return lane.Keeper{}, err
	}
	defer lock.Close() // the keeper has its own descriptor
	user, err := c.Credential()
	if err != nil {
		return lane.Keeper{}, err
	}
	if err := errors.Join(c.AllocDir.Restrict(user), dir.Prepare(c)); err != nil {
		return lane.Keeper{}, err
	}
	log, err := os.OpenFile(dir.KeeperLog(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return lane.Keeper{}, err
	}
	defer log.Close()
	// This link leads to the running binary, even if its file was replaced.
	cmd := exec.Command("/proc/self/exe", keeper.Argument, string(dir))
	cmd.Args[0] = "gangd-driver"
	cmd.Dir = "/"
	cmd.Stdout = log
	cmd.Stderr = log
	if runtime.GOMAXPROCS(0) > maxKeeperCores {
		cmd.Env = append(os.Environ(), fmt.Sprint("GOMAXPROCS=", maxKeeperCores))
	}
	cmd.ExtraFiles = []*os.File{lock} // becomes keeper.LockFD
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if c.PrivateNetwork {
		process.AllowPrivateNetwork(cmd.SysProcAttr)
	}
	if err := cmd.Start(); err != nil {
		return lane.Keeper{}, err
	}
	died := make(chan struct{})
	go func() {
		defer close(died)
		_ = cmd.Wait() // reaps the keeper; the lane's exit status is in its directory
	}()
	k, err := awaitKeeper(ctx, dir, died)
	if err != nil {
		cmd.Process.Kill()
	}
	return k, err
}

// awaitKeeper waits until the keeper responds.
func awaitKeeper(ctx context.Context, dir lane.Dir, died <-chan struct{}) (lane.Keeper, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		reply, err := dir.Call(ctx, lane.Request{Op: lane.OpStatus})
		if err == nil && reply.Status != nil {
			return reply.Status.Keeper, nil
		}
		select {
		case <-died:
			if message, crashed := reportCrash(dir); crashed {
				return lane.Keeper{}, errors.New(message)
			}
			return lane.Keeper{}, fmt.Errorf("the keeper exited immediately; its log: %s", logTail(dir))
		case <-ctx.Done():
			return lane.Keeper{}, fmt.Errorf("no response: %w; the keeper's log: %s", context.Cause(ctx), logTail(dir))
		case <-time.After(startPoll):
		}
	}
}

func logTail(dir lane.Dir) string {
	content, err := os.ReadFile(dir.KeeperLog())
	if err != nil {
		return err.Error()
	}
	tail := bytes.TrimSpace(content[max(0, len(content)-maxLogBytes):])
	return strings.ToValidUTF8(string(tail), "") // Nomad accepts only valid UTF-8
}

// RecoverTask implements nomadplugin.DriverPlugin. It fails only if the handle cannot be decoded, or names no lane. A
// lane whose keeper is lost has ended, and Nomad must not start it again.
func (d *Driver) RecoverTask(_ context.Context, handle plugin.TaskHandle) error {
	var s driverState
	if err := json.Unmarshal(handle.State, &s); err != nil {
		return fmt.Errorf("recover task %s: read the driver's state: %w", handle.Config.ID, err)
	}
	if s.Handle {
		d.handles.Recover(handle.Config, d.currentConfig().StateDir, s.StartedAt)
		return nil
	}
	if s.UploadHold {
		_, err := d.startUploadHold(handle.Config, s.StartedAt)
		return err
	}
	if s.Dir == "" {
		return fmt.Errorf("recover task %s: the driver state has no lane", handle.Config.ID)
	}
	d.logGuardError(allocdir.Dir(handle.Config.AllocDir).RecoverGuard()) // in case weights_dir was lost; Nomad's hooks run later
	d.disk.Watch(filepath.Dir(handle.Config.AllocDir))
	d.add(newTask(handle.Config, s.Dir, s.Keeper, s.StartedAt))
	return nil
}
