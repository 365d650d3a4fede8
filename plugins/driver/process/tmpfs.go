package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"
)

// Tmpfs is a file system in RAM that only a spawner's children see. The kernel frees it once they and
// this process have ended. Mounts in it propagate to children that already run, as mount_namespaces(7) describes.
type Tmpfs struct {
	target    string
	root      *os.File
	namespace *os.File // the namespace in which the tmpfs is a shared mount, and nothing is hidden
}

// MountTmpfs mounts a new tmpfs at target for later children. It needs CAP_SYS_ADMIN, and must be called before Isolate.
func (s *Spawner) MountTmpfs(target string, sizeBytes int64) (*Tmpfs, error) {
	t := &Tmpfs{target: target}
	err := s.inOwnNamespace(func() (err error) {
		if err := unix.Mount("tmpfs", target, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, fmt.Sprintf("mode=711,size=%d", sizeBytes)); err != nil {
			return err
		}
		if err := unix.Mount("", target, "", unix.MS_SHARED, ""); err != nil {
			return err
		}
		t.root, err = os.Open(target)
		if err != nil {
			return err
		}
		t.namespace, err = os.Open(threadNamespace)
		if err != nil {
			return err
		}
		return UnshareMounts() // the children get a copy, into which later mounts propagate
	})
	if err != nil {
		t.root.Close()
		t.namespace.Close()
		return nil, fmt.Errorf("mount a tmpfs at %s: %w", target, err)
	}
	return t, nil
}

// Path returns the path at which this process can access the files.
func (t *Tmpfs) Path() string { return descriptorPath(t.root) }

// MountReadOnly mounts a directory read-only under a new name in the tmpfs, where all children see it.
func (t *Tmpfs) MountReadOnly(dir, name string) error {
	target := filepath.Join(t.target, name)
	err := InMountNamespace(t.namespace, func() error {
		// A remount does not propagate, so the source has to be read-only already.
		if err := bindReadOnly(dir); err != nil {
			return err
		}
		err := os.Mkdir(target, 0o755)
		if err == nil {
			err = unix.Mount(dir, target, "", unix.MS_BIND, "")
		}
		return errors.Join(err, unix.Unmount(dir, unix.MNT_DETACH))
	})
	if err != nil {
		return fmt.Errorf("mount %s read-only: %w", dir, err)
	}
	return nil
}

// OnDisposableThread calls f on a thread that ends afterwards, so f may change its namespaces.
func OnDisposableThread(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() { // the main thread cannot exit; while it is locked here, another thread is used
			defer runtime.UnlockOSThread()
			result <- OnDisposableThread(f)
			return
		}
		result <- f()
	}()
	return <-result
}

// Unmount undoes MountReadOnly.
func (t *Tmpfs) Unmount(name string) error {
	// Removing a mount point from another namespace detaches its mounts in all of them.
	return os.Remove(filepath.Join(t.Path(), name))
}
