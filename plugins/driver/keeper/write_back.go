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

// markUnflushed marks the lane before a run whose tier waits for lost writers. The driver then reports the lane as
// live until it has flushed the file systems after the lane's end, even if the keeper is killed.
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
	all := func() error {
		resolved, err := filepath.EvalSymlinks(path)
		if err != nil {
			return err
		}
		below, err := process.RemoteMountsBelow(resolved)
		for _, point := range slices.Compact(append([]string{resolved}, below...)) {
			err = errors.Join(err, syncFileSystem(point))
		}
		return err
	}
	err := all()
	if errors.Is(err, os.ErrPermission) { // as with root_squash
		return k.hooks.Latest().Task().User.Do(all)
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
