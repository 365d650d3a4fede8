package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// mountPoints creates mounts at arbitrary paths without writing to the host's file systems. If a directory lacks the
// mount point, it covers the directory with a tmpfs that has the same entries. Overlayfs would not show the mounts
// below the directory.
type mountPoints struct {
	namespace  *os.File
	modifiable regions // where mount points may be created: Tree.Own and each tmpfs
	binds      regions
	covers     []int // the descriptor of each tmpfs
}

// regions is a set of directory trees, each without the mounts below it.
type regions map[string]os.FileInfo

func (r regions) add(path string) {
	if path, err := filepath.EvalSymlinks(path); err == nil {
		r[path], _ = os.Stat(path)
	}
}

func (r regions) contain(dir string) bool {
	for top, added := range r {
		if (top == "/" || strings.HasPrefix(dir+"/", top+"/")) && sameMount(top, dir) {
			current, _ := os.Stat(top)
			if os.SameFile(added, current) {
				return true
			}
		}
	}
	return false
}

// sameMount reports whether two directories can be entered, and are on one mount. It probes with rename(2), because
// statx has mount IDs only since Linux 5.8. Renaming "." always fails: with EXDEV across mounts, and otherwise with
// EBUSY.
func sameMount(a, b string) bool {
	return errors.Is(unix.Rename(a+"/.", b+"/."), unix.EBUSY)
}

// isWritable reports whether this thread may create entries in a directory. Before Linux 5.8, no system call checks
// access for the file system user, so all directories of a writable mount count as writable.
func isWritable(dir string) bool {
	err := unix.Faccessat2(unix.AT_FDCWD, dir, unix.W_OK, unix.AT_EACCESS)
	if !errors.Is(err, unix.ENOSYS) {
		return err == nil
	}
	var stat unix.Statfs_t
	return unix.Statfs(dir, &stat) == nil && stat.Flags&unix.ST_RDONLY == 0
}

func (m *mountPoints) bind(source *os.File, b TreeBind) error {
	info, err := source.Stat()
	if err != nil {
		return err
	}
	target, err := m.ensure(b.Target, info.IsDir())
	if err != nil {
		return err
	}
	if err := cloneMount(source, "", target); err != nil {
		return err
	}
	m.binds.add(target)
	if b.ReadOnly {
		return MakeReadOnly(target)
	}
	return nil
}

// cloneMount mounts an entry of dir, or dir itself, at target, with all mounts below it. The clone
// keeps receiving the host's mounts.
func cloneMount(dir *os.File, name, target string) error {
	const flags = unix.OPEN_TREE_CLONE | unix.OPEN_TREE_CLOEXEC | unix.AT_RECURSIVE | unix.AT_EMPTY_PATH | unix.AT_NO_AUTOMOUNT | unix.AT_SYMLINK_NOFOLLOW
	clone, err := unix.OpenTree(int(dir.Fd()), name, flags)
	if err != nil {
		return err
	}
	defer unix.Close(clone)
	return unix.MoveMount(clone, "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH)
}

// ensure creates an absolute path if it is missing, and returns it without symbolic links.
func (m *mountPoints) ensure(path string, isDir bool) (string, error) {
	resolved, err := filepath.EvalSymlinks(path)
	if path == "/" || !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		return resolved, err
	}
	parent, err := m.ensure(filepath.Dir(path), true)
	if err == nil && !m.modifiable.contain(parent) {
		err = m.cover(parent)
	}
	if err != nil {
		return "", err
	}
	path = filepath.Join(parent, filepath.Base(path))
	return path, createEntry(path, isDir)
}

func createEntry(path string, isDir bool) error {
	if isDir {
		return os.Mkdir(path, 0o755)
	}
	return unix.Mknod(path, unix.S_IFREG|0o644, 0)
}

// cover mounts a tmpfs over a directory, and mounts the directory's entries in it.
func (m *mountPoints) cover(path string) error {
	var stat unix.Statfs_t
	switch _, err := os.Stat(path + "/."); {
	case errors.Is(err, unix.EACCES): // the user cannot reach anything in the directory, as with /root
		return m.mountTmpfs(path)
	case err != nil:
		return err
	case m.binds.contain(path) && isWritable(path):
		return errors.New("it is inside a writable volume that lacks the mount point; create that first")
	case unix.Statfs(path, &stat) == nil && stat.Type == unix.AUTOFS_SUPER_MAGIC:
		return fmt.Errorf("autofs manages the entries of %s; choose another", path)
	}
	dir, err := os.OpenFile(path, unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	entries, err := dir.ReadDir(-1)
	if err != nil {
		return err
	}
	if err := m.mountTmpfs(path); err != nil {
		return err
	}
	for _, entry := range entries {
		// An entry that is gone, stale or unbindable stays empty.
		err := copyEntry(dir, entry, filepath.Join(path, entry.Name()))
		if err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ESTALE) && !errors.Is(err, unix.EINVAL) {
			return fmt.Errorf("keep %s visible in %s: %w", entry.Name(), path, err)
		}
	}
	return nil
}

func copyEntry(dir *os.File, entry fs.DirEntry, path string) error {
	if entry.Type() == fs.ModeSymlink {
		target := make([]byte, unix.PathMax)
		n, err := unix.Readlinkat(int(dir.Fd()), entry.Name(), target)
		if err != nil {
			return err
		}
		return os.Symlink(string(target[:n]), path)
	}
	if err := createEntry(path, entry.IsDir()); err != nil {
		return err
	}
	return cloneMount(dir, entry.Name(), path)
}

// mountTmpfs mounts a tmpfs at path. It keeps the file system's descriptor, so that a user who renames the path
// cannot redirect seal.
func (m *mountPoints) mountTmpfs(path string) error {
	tmpfs, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return err
	}
	m.covers = append(m.covers, tmpfs)
	if err := errors.Join(unix.FsconfigSetString(tmpfs, "mode", "755"), unix.FsconfigCreate(tmpfs)); err != nil {
		return err
	}
	mount, err := unix.Fsmount(tmpfs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV)
	if err != nil {
		return err
	}
	defer unix.Close(mount)
	// Entering the namespace again makes a mount on / the new root. After a chroot, the command could not create user
	// namespaces.
	err = errors.Join(unix.MoveMount(mount, "", unix.AT_FDCWD, path, unix.MOVE_MOUNT_F_EMPTY_PATH), enter(m.namespace))
	m.modifiable.add(path)
	return err
}

// seal makes each tmpfs read-only, since a file that the command wrote there would be lost.
func (m *mountPoints) seal() (err error) {
	for _, fd := range m.covers {
		err = errors.Join(err, unix.FsconfigSetFlag(fd, "ro"), unix.FsconfigReconfigure(fd))
	}
	return err
}

func (m *mountPoints) close() {
	for _, fd := range m.covers {
		unix.Close(fd)
	}
}
