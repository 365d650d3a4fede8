package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// MountReadOnly makes a directory read-only for all later children, even those that run as
// root. It needs CAP_SYS_ADMIN. The mount is private to them, and ends with them.
func (s *Spawner) MountReadOnly(dir string) error {
	if err := s.inOwnNamespace(func() error { return bindReadOnly(dir) }); err != nil {
		return fmt.Errorf("mount %s read-only: %w", dir, err)
	}
	return nil
}

// Hide makes a directory empty and read-only for all later children. It needs CAP_SYS_ADMIN.
func (s *Spawner) Hide(dir string) error {
	return s.inOwnNamespace(func() error { return unix.Mount("tmpfs", dir, "tmpfs", unix.MS_RDONLY, "mode=755") })
}

func bindReadOnly(dir string) error {
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		return err
	}
	return unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV, "")
}

// Mount mounts a directory at target for later children, replacing the mount of any earlier call. It needs
// CAP_SYS_ADMIN. The kernel mounts only directories that were opened in the same namespace, so Mount calls open
// itself.
func (s *Spawner) Mount(open func() (*os.Root, error), target string) error {
	return s.MountAs(nil, open, target)
}

// MountAs is Mount for a directory that only user may open.
func (s *Spawner) MountAs(user *Credential, open func() (*os.Root, error), target string) error {
	err := s.inOwnNamespace(func() error {
		defer unix.Umask(unix.Umask(0o022)) // the children must be able to traverse the target's parents
		if err := os.MkdirAll(target, 0o755); err != nil {
			return err
		}
		if err := unix.Unmount(target, unix.MNT_DETACH); err != nil && !errors.Is(err, unix.EINVAL) {
			return err
		}
		var source *os.File
		err := user.Do(func() error {
			root, err := open()
			if err != nil {
				return err
			}
			defer root.Close()
			source, err = root.Open(".")
			return err
		})
		if err != nil {
			return err
		}
		defer source.Close()
		return unix.Mount(descriptorPath(source), target, "", unix.MS_BIND|unix.MS_REC, "")
	})
	if err != nil {
		return fmt.Errorf("mount %s: %w", target, err)
	}
	return nil
}

// inOwnNamespace calls f on the forking thread, in a mount namespace that no earlier child shares. Copying a
// namespace takes time for each of the host's mounts, so consecutive calls share one copy.
func (s *Spawner) inOwnNamespace(f func() error) error {
	result := make(chan error)
	s.forks <- func() {
		if !s.ownsNamespace {
			if err := UnshareMounts(); err != nil {
				result <- err
				return
			}
			s.ownsNamespace = true
		}
		result <- f()
	}
	return <-result
}

// NewMountNamespace returns a copy of this process's mount namespace, in which it has called f.
func NewMountNamespace(f func() error) (namespace *os.File, err error) {
	err = OnDisposableThread(func() (err error) {
		if err := UnshareMounts(); err != nil {
			return err
		}
		err = f()
		if err == nil {
			namespace, err = os.Open(threadNamespace)
		}
		return err
	})
	return namespace, err
}

// InMountNamespace calls f on a thread in the namespace. The thread has a private working directory and umask.
func InMountNamespace(namespace *os.File, f func() error) error {
	return OnDisposableThread(func() error {
		if err := enter(namespace); err != nil {
			return err
		}
		return f()
	})
}

// UnshareMounts gives this thread a copy of its mount namespace. New mounts propagate from the original namespace to
// the copy, but not back.
func UnshareMounts() error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return err
	}
	return unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, "")
}

// bindTopReadOnly makes a directory read-only, but not the mounts below it.
func bindTopReadOnly(dir string) error {
	if err := unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return err
	}
	return remountReadOnly(dir)
}

// remountReadOnly changes one mount, and repeats its other flags to keep them.
func remountReadOnly(target string) error {
	var stat unix.Statfs_t
	if err := unix.Statfs(target, &stat); err != nil {
		return err
	}
	kept := uintptr(stat.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
	return unix.Mount("", target, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|kept, "")
}

// MakeMountPoint creates target if it is missing. It is never removed, since other lanes may be using it.
func MakeMountPoint(source *os.File, target string) error {
	if _, err := os.Stat(target); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	info, err := source.Stat()
	if err != nil {
		return err
	}
	if info.IsDir() {
		return os.MkdirAll(target, 0o755)
	}
	if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
		return err
	}
	return os.WriteFile(target, nil, 0o644)
}

func descriptorPath(f *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", f.Fd()) }
