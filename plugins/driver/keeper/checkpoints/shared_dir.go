package checkpoints

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// A template's checkpoint_dir holds:
//
//	GANG/checkpoint/      the gang's GANGD_CHECKPOINT_DIR
//	.locks/GANG/ATTEMPT   locked by the attempt's keepers while its ranks run
//	.new/GANG-ATTEMPT/    a directory that member 0 is filling
const (
	sharedLocks   = ".locks"
	sharedStaging = ".new"

	lockRetry = time.Second
)

var errLocked = errors.New("an earlier attempt still holds its lock")

// openSharedDir opens a checkpoint_dir. It does not create a missing directory, because its file system may not be mounted.
func openSharedDir(dir string) (*os.Root, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fmt.Errorf("the template's checkpoint_dir must exist on every node: %w", err)
	}
	return root, nil
}

// statSharedDir fails unless a gang's directory exists below a checkpoint_dir.
func (m member) statSharedDir() error {
	_, err := os.Lstat(filepath.Join(m.Settings.SharedDir, filepath.Base(m.run.GetGang())))
	return err
}

// createSharedDir atomically creates the gang's directory, with the content that fill writes into a staging directory.
func (m member) createSharedDir(fill func(*os.Root) (savedir.Plan, error)) error {
	staging := path.Join(sharedStaging, taskdir.RunName(m.run))
	shared, err := openSharedDir(m.Settings.SharedDir)
	if err != nil {
		return err
	}
	defer shared.Close()
	defer shared.RemoveAll(staging)
	if err := errors.Join(shared.RemoveAll(staging), shared.MkdirAll(staging, 0o700)); err != nil {
		return fmt.Errorf("checkpoint_dir: %w", err)
	}
	root, err := taskdir.Open(m.Settings.SharedDir, staging)
	if err != nil {
		return err
	}
	defer root.Close()
	plan, err := fill(root)
	if err == nil {
		err = m.restoreDirs(root, plan)
	}
	if err != nil {
		return err
	}
	parent := path.Join(staging, savedir.ParentName(m.First))
	return errors.Join(shared.Chmod(parent, 0o700), shared.Rename(parent, filepath.Base(m.run.GetGang())))
}

// lockSharedDir takes and returns the attempt's lock. Member 0 starts first, and waits until no earlier attempt holds
// a lock. The lock protects against an earlier keeper that is frozen, and so cannot stop its ranks when its lease
// expires.
func (m member) lockSharedDir(ctx context.Context, post func(machine.Event)) (*os.File, error) {
	dir := m.Settings.SharedDir
	run := m.run
	shared, err := openSharedDir(dir)
	if err != nil {
		return nil, err
	}
	defer shared.Close()
	locks := path.Join(sharedLocks, filepath.Base(run.GetGang()))
	flags := os.O_RDWR
	if run.GetMember() == 0 {
		flags |= os.O_CREATE
		if m.statSharedDir() != nil {
			err = m.createSharedDir(func(*os.Root) (savedir.Plan, error) { return savedir.Plan{}, nil })
		}
		err = errors.Join(err, shared.MkdirAll(locks, 0o700))
		if err == nil {
			err = awaitEarlierAttempts(ctx, run, post, func() error { return removeEarlierLocks(shared, locks, int(run.GetAttempt())) })
		}
		if err != nil {
			return nil, err
		}
	}
	lock, err := takeLock(shared, path.Join(locks, strconv.Itoa(int(run.GetAttempt()))), flags, syscall.LOCK_SH)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("checkpoint_dir %s is not the file system that member 0 uses; mount the same one on all nodes", dir)
	}
	return lock, err
}

// awaitEarlierAttempts repeats try while its error wraps errLocked.
func awaitEarlierAttempts(ctx context.Context, run *linkpb.Run, post func(machine.Event), try func() error) error {
	for waits := 0; ; waits++ {
		err := try()
		if !errors.Is(err, errLocked) {
			if waits > 1 {
				post(machine.StoreWaiting{Run: run})
			}
			return err
		}
		if waits > 0 { // the first wait is not reported, because the previous keeper may be about to release the lock
			post(machine.StoreWaiting{Run: run, Locked: true, Err: err})
		}
		if err := retry.Sleep(ctx, lockRetry); err != nil {
			return err
		}
	}
}

// removeEarlierLocks removes the lock files of earlier attempts. That also keeps late members of those attempts from starting.
func removeEarlierLocks(shared *os.Root, locks string, attempt int) error {
	entries, err := fs.ReadDir(shared.FS(), locks)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		n, err := strconv.Atoi(entry.Name())
		if err != nil || n == attempt {
			continue
		} else if n > attempt {
			return fmt.Errorf("attempt %d has already used the checkpoint directory", n)
		}
		name := path.Join(locks, entry.Name())
		lock, err := takeLock(shared, name, os.O_RDWR, syscall.LOCK_EX)
		if err != nil {
			return err
		}
		if err := errors.Join(shared.Remove(name), lock.Close()); err != nil {
			return err
		}
	}
	return nil
}

// takeLock opens and locks a file. It also succeeds on a file system without locks, where only the lease separates attempts.
func takeLock(shared *os.Root, name string, flags, how int) (*os.File, error) {
	f, err := shared.OpenFile(name, flags, 0o600)
	if err != nil {
		return nil, err
	}
	if errors.Is(syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		return nil, errors.Join(fmt.Errorf("%w, %s", errLocked, f.Name()), f.Close())
	}
	return f, nil
}
