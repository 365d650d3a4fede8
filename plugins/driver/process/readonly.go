package process

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// MountReadOnly makes a directory read-only for all later children, even those that run as
// root. It needs CAP_SYS_ADMIN. The mount is private to them, and ends with them.
func (s *Spawner) MountReadOnly(dir string) error {
	result := make(chan error)
	s.forks <- func() { result <- mountReadOnly(dir) }
	if err := <-result; err != nil {
		return fmt.Errorf("mount %s read-only: %w", dir, err)
	}
	return nil
}

// mountReadOnly moves the calling thread, which must be locked, into a mount namespace of its own.
func mountReadOnly(dir string) error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return err
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return err
	}
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		return err
	}
	return unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV, "")
}
