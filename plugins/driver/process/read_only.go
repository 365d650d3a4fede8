package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// keptOptions are the mount flags that a remount clears unless it repeats them.
var keptOptions = map[string]uintptr{"nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV, "noexec": unix.MS_NOEXEC}

// MakeReadOnly makes a mount of this thread's namespace read-only, with the mounts below it.
func MakeReadOnly(target string) error {
	err := unix.MountSetattr(unix.AT_FDCWD, target, unix.AT_RECURSIVE, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
	if !errors.Is(err, unix.ENOSYS) {
		return err
	}
	// Before Linux 5.12, each mount needs its own call.
	if err := remountReadOnly(target); err != nil {
		return err
	}
	submounts, err := mountsBelow(target)
	if err != nil {
		return fmt.Errorf("list the mounts below %s: %w", target, err)
	}
	for _, m := range submounts {
		// The flags come from the table, because statfs would wait for a hung file server.
		flags := uintptr(unix.MS_REMOUNT | unix.MS_BIND | unix.MS_RDONLY)
		for option := range strings.SplitSeq(m.Options, ",") {
			flags |= keptOptions[option]
		}
		if err := unix.Mount("", m.Mountpoint, "", flags, ""); err != nil && !isUnreachable(err) {
			return fmt.Errorf("mount %s read-only: %w", m.Mountpoint, err)
		}
	}
	return nil
}

// isUnreachable reports whether a remount has failed because another mount covers the path, or the user cannot enter it.
func isUnreachable(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.EINVAL) ||
		errors.Is(err, unix.EACCES) || errors.Is(err, unix.ESTALE)
}

// mountsBelow lists the mounts of this thread's namespace that are in a directory.
func mountsBelow(dir string) ([]*mountinfo.Info, error) {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return nil, err
	}
	table, err := os.Open("/proc/thread-self/mountinfo")
	if err != nil {
		return nil, err
	}
	defer table.Close()
	return mountinfo.GetMountsFromReader(table, func(m *mountinfo.Info) (skip, stop bool) {
		return !strings.HasPrefix(m.Mountpoint, dir+"/"), false
	})
}
