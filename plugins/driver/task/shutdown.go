package task

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/spool"
	"github.com/gangd/gangd/plugins/settings"
)

// ShutdownArgument, as the program's first argument, selects ShutdownMain.
const ShutdownArgument = "shutdown"

const (
	// shutdownFile in state_dir announces a shutdown to the plugin. It holds the boot ID, and the
	// deadline for saves in Unix milliseconds. gangd-shutdown.service deletes it when it starts.
	shutdownFile = "shutdown"
	shutdownPoll = 200 * time.Millisecond
	// nomadReportTime lets the client report the lanes' ends before it stops. Nomad 1.6 would not do so afterwards.
	nomadReportTime = 2 * time.Second
	// shutdownGrace caps a lane's kill_timeout. shutdownMargin is how long the command may take after the deadline for saves.
	shutdownGrace  = 30 * time.Second
	shutdownMargin = shutdownGrace + 15*time.Second
)

var errShuttingDown = errors.New("the host is shutting down")

// ShutdownMain drains this host before it shuts down, and returns the exit code. The plugin notifies the leader,
// which saves and requeues the gangs. This command stops the lanes itself, so they end even without the plugin or the
// leader.
func ShutdownMain(args []string) int {
	flags := flag.NewFlagSet("gangd-driver "+ShutdownArgument, flag.ExitOnError)
	stateDir := flags.String("state-dir", settings.StateDir, "The driver plugin's state_dir.")
	registry := flags.String("registry", "", "The directory in which running plugins register their state_dir.")
	timeout := flags.Duration("timeout", 5*time.Minute, "How long gangs may take to save.")
	_ = flags.Parse(args) // exits on an error
	log := hclog.New(&hclog.LoggerOptions{DisableTime: true})
	saveBy := time.Now().Add(max(0, *timeout))
	ctx, cancel := context.WithDeadline(context.Background(), saveBy.Add(shutdownMargin))
	defer cancel()
	done := make(chan error, 1)
	var drains errgroup.Group
	for _, dir := range stateDirs(*registry, *stateDir) {
		drains.Go(func() error { return drainHost(ctx, dir, saveBy, log) })
	}
	go func() { done <- drains.Wait() }()
	var err error
	select {
	case err = <-done:
	case <-ctx.Done(): // reading /proc can hang
		err = errors.New("timed out waiting for lanes to exit, or for their output to be uploaded")
	}
	if err != nil {
		log.Error("failed to drain the host", "error", err)
		return 1
	}
	return 0
}

func drainHost(ctx context.Context, stateDir string, saveBy time.Time, log hclog.Logger) error {
	announceErr := os.WriteFile(filepath.Join(stateDir, shutdownFile), fmt.Appendln(nil, link.BootID(), saveBy.UnixMilli()), 0o644)
	if errors.Is(announceErr, fs.ErrNotExist) {
		log.Info("nothing to drain: the driver plugin has not run here, or has another state_dir", "state_dir", stateDir)
		return nil
	}
	dirs, listErr := lane.List(stateDir)
	var lanes errgroup.Group
	for _, dir := range dirs {
		// The plugin itself stops a keeper that is recorded after this point.
		if k, err := dir.Keeper(); err == nil {
			t := &task{dir: dir, keeper: k.Ref, stopReason: errShuttingDown.Error()}
			lanes.Go(func() error { return t.drain(ctx, saveBy, log) })
		}
	}
	err := errors.Join(announceErr, listErr, lanes.Wait())
	if len(dirs) == 0 {
		log.Info("found no lanes; if gangs run here, the driver plugin has another state_dir", "state_dir", stateDir)
	} else if err == nil {
		log.Info("all lanes have ended", "lanes", len(dirs))
		_ = retry.Sleep(ctx, nomadReportTime)
	}
	if spool.HasPendingUploads(stateDir) {
		log.Info("waiting for the driver plugin to upload gangs' files and logs to the blob store")
	}
	for spool.HasPendingUploads(stateDir) {
		if sleepErr := retry.Sleep(ctx, shutdownPoll); sleepErr != nil {
			return errors.Join(err, fmt.Errorf("wait for the upload of gangs' files and logs: %w", sleepErr))
		}
	}
	return err
}

// drain stops a lane once it no longer runs a gang, or at saveBy.
func (t *task) drain(ctx context.Context, saveBy time.Time, log hclog.Logger) error {
	saving, cancel := context.WithDeadline(ctx, saveBy)
	defer cancel()
	for logged := false; t.keeper.Alive(); {
		reply, _ := t.dir.Call(saving, lane.Request{Op: lane.OpStatus})
		s := reply.Status // nil while the keeper exits or hangs
		if s != nil && s.State != lane.StateBusy && s.State != lane.StateClosing {
			break
		}
		if s != nil && !logged {
			logged = true
			log.Info("waiting for a gang to save and leave", "gang", s.Gang, "lane", s.Lane)
		}
		if retry.Sleep(saving, shutdownPoll) != nil {
			log.Warn("stopping a lane whose gang has not left in time", "gang", cmp.Or(s, new(lane.Status)).Gang, "dir", t.dir)
			break
		}
	}
	return errors.Join(t.stop(ctx, shutdownGrace, ""), t.kill(), t.killLeftovers())
}

// announcedShutdown returns the shutdown notice for the current boot, or nil.
func announcedShutdown(stateDir string) *linkpb.Shutdown {
	content, _ := os.ReadFile(filepath.Join(stateDir, shutdownFile))
	var bootID string
	var saveBy int64
	if _, err := fmt.Sscanf(string(content), "%s %d\n", &bootID, &saveBy); err != nil || bootID != link.BootID() {
		return nil
	}
	return &linkpb.Shutdown{LeftMillis: uint64(max(0, saveBy-time.Now().UnixMilli()))}
}

// watchShutdown resends the hello whenever a shutdown is announced or cancelled, until ctx ends.
func (d *Driver) watchShutdown(ctx context.Context, stateDir string) {
	self, _ := process.Find(os.Getpid()) // without /proc, no lane starts
	for wasAnnounced := false; retry.Sleep(ctx, shutdownPoll) == nil; {
		registerStateDir(shutdownRegistry, stateDir, self) // repeated, because gangd-shutdown.service starts after Nomad
		if announced := announcedShutdown(stateDir) != nil; announced != wasAnnounced {
			wasAnnounced = announced
			mailbox.Notify(d.changed)
		}
	}
}
