package keeper

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

var errWriteFailed = errors.New("a write from this node to a file server failed")

func (k *keeper) writeBackAll(r remoteWrites, closing bool) (errs error) {
	for _, path := range slices.Concat(k.cfg.SharedPaths(), r.binds) {
		if !process.OnLocalDisks(path) {
			errs = errors.Join(errs, k.writeBack(path))
		}
	}
	if r.undeclared {
		errs = errors.Join(errs, k.writeBackHost(closing))
	}
	if errs == nil && r.run != nil && !lane.LastFlushError(k.stateDir()).Equal(r.lastError) {
		return errWriteFailed
	}
	return errs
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
	failed := errors.Is(err, errWriteFailed)
	if errors.Is(err, os.ErrPermission) { // as with root_squash
		err = k.hooks.Latest().Task().User.Do(all)
	}
	if failed || errors.Is(err, errWriteFailed) {
		return errors.Join(cmp.Or(err, errWriteFailed), lane.RecordFlushError(k.stateDir()))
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
		return fmt.Errorf("%w: %s: %w", errWriteFailed, path, err)
	}
	return nil
}
