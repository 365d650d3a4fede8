package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const fuseDevice = "/dev/fuse"

// AllowFUSE lets later children open /dev/fuse, as most distributions let every user. If the host's
// device file is more restricted, they see a copy of it instead, which needs root.
func (s *Spawner) AllowFUSE() error {
	var device unix.Stat_t
	if err := unix.Stat(fuseDevice, &device); err != nil {
		return fmt.Errorf("%s: %w: load the kernel module fuse", fuseDevice, err)
	}
	if device.Mode&0o666 == 0o666 {
		return nil
	}
	err := s.inNewNamespace(func() error {
		// The copy needs a file system without nodev. That covers a directory only until the copy is mounted.
		if err := unix.Mount("tmpfs", sharedMemoryDir, "tmpfs", unix.MS_NOSUID|unix.MS_NOEXEC, "mode=700"); err != nil {
			return err
		}
		copied := filepath.Join(sharedMemoryDir, "fuse")
		err := errors.Join(unix.Mknod(copied, unix.S_IFCHR, int(device.Rdev)), os.Chmod(copied, 0o666))
		if err == nil {
			err = unix.Mount(copied, fuseDevice, "", unix.MS_BIND, "")
		}
		return errors.Join(err, unix.Unmount(sharedMemoryDir, unix.MNT_DETACH))
	})
	if err != nil {
		return fmt.Errorf("give the lane access to %s: %w", fuseDevice, err)
	}
	return nil
}
