package allocdir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// guardedName is a file in privateName. Unlike the guard's mount, it outlasts a reboot.
const guardedName = "guarded"

// stNoSymfollow is ST_NOSYMFOLLOW of statfs(2).
const stNoSymfollow = 0x2000

// Guard keeps Nomad from following symbolic links in the directory, until Purge. It needs root and Linux 5.14.
//
// Nomad writes and changes a task's files as root, by their paths, whenever its client restarts, renews a token
// or renders a template. Untrusted ranks could redirect that to any file of the host. The guard is a mount of the
// directory over itself with nosymfollow. The lane's own mount namespace drops it with Unguard.
func (d Dir) Guard() error {
	if _, err := d.WriteFile(guardedName, nil); err != nil {
		return err
	}
	return d.mountGuard()
}

func (d Dir) mountGuard() error {
	if d.Guarded() {
		return nil
	}
	tree, err := unix.OpenTree(unix.AT_FDCWD, string(d), unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err == nil {
		defer unix.Close(tree)
		// Private, or else unmounting the copy of secrets/ would unmount the original too.
		attributes := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_NOSYMFOLLOW, Propagation: unix.MS_PRIVATE}
		err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attributes)
	}
	if err == nil {
		err = unix.MoveMount(tree, "", unix.AT_FDCWD, string(d), unix.MOVE_MOUNT_F_EMPTY_PATH)
	}
	if err != nil {
		return fmt.Errorf("mount %s with nosymfollow, which needs Linux 5.14 and CAP_SYS_ADMIN: %w", d, err)
	}
	return nil
}

// Guarded reports whether this thread sees a guard. If so, it cannot rename files out of the directory.
func (d Dir) Guarded() bool {
	var stat unix.Statfs_t
	if unix.Statfs(string(d), &stat) != nil || stat.Flags&stNoSymfollow == 0 {
		return false
	}
	mounted, _ := mountinfo.Mounted(string(d))
	return mounted
}

// Unguard removes the guard, if any, from this thread's mount namespace.
func (d Dir) Unguard() error {
	if !d.Guarded() {
		return nil
	}
	return os.NewSyscallError("unmount "+string(d), unix.Unmount(string(d), unix.MNT_DETACH))
}

// release ends the guard for good. If Nomad's garbage collection came first, it has left the mount points.
func (d Dir) release() error {
	if !d.Guarded() {
		return nil
	}
	if err := d.Unguard(); err != nil {
		return err
	}
	if _, err := os.Lstat(d.Shared()); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	tasks, _ := os.ReadDir(string(d))
	for _, task := range tasks {
		for _, name := range tmpfsNames {
			_ = unix.Unmount(d.join(task.Name(), name), unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) // not all are mounted
		}
	}
	return RemoveAll(filepath.Split(string(d)))
}

// RecoverGuards mounts the guards in Nomad's alloc_dir that a reboot has removed, and releases those of
// allocations that were deleted without Purge. It must finish before Nomad restores its allocations.
func RecoverGuards(allocDir string) error {
	entries, err := os.ReadDir(allocDir)
	errs := []error{ignoreMissing(err)}
	for _, entry := range entries {
		d := Dir(filepath.Join(allocDir, entry.Name()))
		if _, err := os.Lstat(d.join(privateName, guardedName)); err == nil {
			errs = append(errs, d.mountGuard())
		} else if errors.Is(err, os.ErrNotExist) {
			errs = append(errs, d.release())
		}
	}
	return errors.Join(errs...)
}
