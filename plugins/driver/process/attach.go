package process

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Attach mounts a directory at target for later children, replacing the mount of any earlier call. Unlike Mount, it
// finds source in this process's view, so it also works for a directory that is hidden from the children. It needs
// CAP_SYS_ADMIN.
func (s *Spawner) Attach(source, target string) error {
	tree, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return fmt.Errorf("mount %s: %w", source, err)
	}
	defer unix.Close(tree)
	err = s.inOwnNamespace(func() error {
		defer unix.Umask(unix.Umask(0o022)) // the children must be able to traverse the target's parents
		if err := os.MkdirAll(target, 0o755); err != nil {
			return err
		}
		if err := unix.Unmount(target, unix.MNT_DETACH); err != nil && !errors.Is(err, unix.EINVAL) {
			return err
		}
		if err := unix.MoveMount(tree, "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
			return err
		}
		return unix.Mount("", target, "", unix.MS_PRIVATE, "") // mounts below it must not propagate to the source
	})
	if err != nil {
		return fmt.Errorf("mount %s at %s: %w", source, target, err)
	}
	return nil
}
