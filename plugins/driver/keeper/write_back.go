package keeper

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// markUnflushed records that the lane may leave unflushed writes on network storage. It applies to runs whose tier
// waits for lost writers, which are earlier attempts that may still write. The driver then reports the lane as live
// until it has flushed the file systems after the lane's end, even if the keeper is killed.
func (k *keeper) markUnflushed(run *linkpb.Run) {
	if !run.GetFlushAfterClose() || k.localHost {
		return
	}
	stateDir := filepath.Dir(string(k.dir))
	if err := lane.MarkUnflushed(stateDir, k.cfg.Lane); err != nil {
		k.log.Warn("failed to record that the lane may leave unflushed writes", "error", err)
	}
}

// writeBack flushes the file system of a path, and the network file systems below it.
func (k *keeper) writeBack(path string) error {
	syncAll := func() error {
		resolved, err := filepath.EvalSymlinks(path)
		if err != nil {
			return err
		}
		submounts, err := process.RemoteMountsBelow(resolved)
		for _, point := range slices.Compact(append([]string{resolved}, submounts...)) {
			err = errors.Join(err, syncFileSystem(point))
		}
		return err
	}
	err := syncAll()
	if errors.Is(err, os.ErrPermission) { // NFS with root_squash denies root, so retry as the task's user
		return k.hooks.Latest().Task().User.Do(syncAll)
	}
	return err
}

func syncFileSystem(path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Syncfs(int(f.Fd())); err != nil {
		return fmt.Errorf("flush %s: %w", path, err)
	}
	return nil
}
