package allocdir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// guardedName is a marker file in privateName. Unlike the guard's mount, it survives a reboot.
const guardedName = "guarded"

// stNoSymfollow is ST_NOSYMFOLLOW of statfs(2).
const stNoSymfollow = 0x2000

// RecoverGuard mounts a guarded directory over itself with nosymfollow, unless that mount already exists. A reboot
// removes the mount.
func (d Dir) RecoverGuard() error {
	if _, err := os.Lstat(d.join(privateName, guardedName)); err != nil || d.hasNoSymfollow() {
		return ignoreMissing(err)
	}
	tree, err := newGuard(string(d))
	if err != nil {
		return err
	}
	defer unix.Close(tree)
	return os.NewSyscallError("mount over "+string(d), unix.MoveMount(tree, "", unix.AT_FDCWD, string(d), unix.MOVE_MOUNT_F_EMPTY_PATH))
}

func checkNoSymfollow() error {
	tree, err := newGuard(os.DevNull)
	if err != nil {
		return err
	}
	return unix.Close(tree)
}

// newGuard returns the descriptor of a detached nosymfollow mount of path.
func newGuard(path string) (int, error) {
	tree, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err == nil {
		// The mount must be private. Otherwise unmounting the copy of secrets/ would unmount the original too.
		attributes := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_NOSYMFOLLOW, Propagation: unix.MS_PRIVATE}
		err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attributes)
		if err == nil {
			return tree, nil
		}
		unix.Close(tree)
	}
	return -1, fmt.Errorf("mount %s with nosymfollow, which needs Linux 5.14 and CAP_SYS_ADMIN: %w", path, err)
}

// hasNoSymfollow reports whether this thread sees the nosymfollow mount. If so, it cannot rename files out of the directory.
func (d Dir) hasNoSymfollow() bool {
	var stat unix.Statfs_t
	if unix.Statfs(string(d), &stat) != nil || stat.Flags&stNoSymfollow == 0 {
		return false
	}
	mounted, _ := mountinfo.Mounted(string(d))
	return mounted
}

// unmountNoSymfollow removes the mount, if any, from this thread's mount namespace.
func (d Dir) unmountNoSymfollow() error {
	if !d.hasNoSymfollow() {
		return nil
	}
	return os.NewSyscallError("unmount "+string(d), unix.Unmount(string(d), unix.MNT_DETACH))
}

// removeGuard removes the guard permanently. It also unmounts Nomad's tmpfs mounts, because Nomad may miss them.
// Ranks can rename those mounts, and a garbage collection that has already started has seen only the guard's copies
// of them.
func (d Dir) removeGuard() error {
	if !d.hasNoSymfollow() {
		return nil
	}
	path, err := filepath.EvalSymlinks(string(d))
	if err != nil {
		return err
	}
	if err := d.unmountNoSymfollow(); err != nil {
		return err
	}
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(path))
	for _, m := range mounts {
		_ = unix.Unmount(m.Mountpoint, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) // Nomad may have unmounted it first
	}
	if err != nil || !d.isGarbageCollected() {
		return err
	}
	return RemoveAll(filepath.Split(path))
}

// isGarbageCollected reports whether Nomad has deleted the allocation, except for mount points.
func (d Dir) isGarbageCollected() bool {
	_, err := os.Lstat(d.Shared())
	return errors.Is(err, os.ErrNotExist)
}

// RecoverGuards calls RecoverGuard for each directory in Nomad's alloc_dir, and releases the guards of
// allocations that were deleted without a successful Purge.
func RecoverGuards(allocDir string) error {
	entries, err := os.ReadDir(allocDir)
	errs := []error{ignoreMissing(err)}
	for _, entry := range entries {
		if d := Dir(filepath.Join(allocDir, entry.Name())); d.isGarbageCollected() {
			errs = append(errs, d.removeGuard())
		} else if entry.IsDir() {
			errs = append(errs, d.RecoverGuard())
		}
	}
	return errors.Join(errs...)
}
