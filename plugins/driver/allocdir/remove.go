package allocdir

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// namesPerRead is how many directory entries are read at a time, which limits memory use.
const namesPerRead = 4096

// Purge deletes the files of a task whose processes have ended, and then removes the guard. It keeps Nomad's
// logs, for `nomad alloc logs`, and mount points.
func (d Dir) Purge(task string) (err error) {
	if d == "" || task == "" {
		return nil
	}
	top := string(d)
	for _, name := range tmpfsNames {
		if failure := emptyBelow(top, filepath.Join(task, name), ""); !errors.Is(failure, unix.ENOTDIR) {
			err = errors.Join(err, failure)
		}
	}
	err = errors.Join(err, emptyBelow(top, task, ""), emptyBelow(top, sharedName, logsName), d.purgeLogs())
	if err != nil && !d.isGarbageCollected() { // symbolic links may remain, so the guard must stay
		return errors.Join(err, emptyBelow(top, privateName, guardedName))
	}
	return errors.Join(RemoveAll(top, privateName), d.removeGuard())
}

// purgeLogs deletes the links and directories that ranks may have left. A restart of Nomad undoes ProtectLogs.
func (d Dir) purgeLogs() error {
	name := filepath.Join(sharedName, logsName)
	logs, err := Open(string(d), name)
	if errors.Is(err, unix.ENOTDIR) {
		return RemoveAll(string(d), name)
	} else if err != nil {
		return ignoreMissing(err)
	}
	defer logs.Close()
	entries, err := logs.ReadDir(0)
	for _, entry := range entries {
		if entry.Type()&(fs.ModeSymlink|fs.ModeDir) != 0 {
			err = errors.Join(err, remove(logs, entry.Name()))
		}
	}
	return err
}

// RemoveAll deletes base/name. Unlike os.RemoveAll it neither follows symbolic links in name nor
// enters mount points, so ranks cannot redirect it. A missing path is not an error.
func RemoveAll(base, name string) error {
	parent, err := Open(base, filepath.Dir(name))
	if err != nil {
		return ignoreMissing(err)
	}
	defer parent.Close()
	return remove(parent, filepath.Base(name))
}

func emptyBelow(base, name, except string) error {
	dir, err := Open(base, name)
	if err != nil {
		return ignoreMissing(err)
	}
	defer dir.Close()
	return removeEntries(dir, except)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Open opens the directory base/name, and follows no symbolic link in name.
func Open(base, name string) (*os.File, error) {
	dir, err := os.Open(base)
	for part := range strings.SplitSeq(name, "/") {
		if err != nil {
			break
		}
		parent := dir
		dir, err = openChild(parent, part)
		parent.Close()
	}
	return dir, err
}

func openChild(parent *os.File, name string) (*os.File, error) {
	fd, err := unix.Openat(int(parent.Fd()), name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// removeEntries removes as many entries of dir as it can, other than except, and returns the first error.
func removeEntries(dir *os.File, except string) (first error) {
	for {
		names, err := dir.Readdirnames(namesPerRead)
		if errors.Is(err, io.EOF) {
			return first
		} else if err != nil {
			return ignoreMissing(err)
		}
		for _, name := range names {
			if name == except {
				continue
			}
			if err := remove(dir, name); first == nil {
				first = err
			}
		}
	}
}

func remove(parent *os.File, name string) error {
	fd := int(parent.Fd())
	err := unix.Unlinkat(fd, name, 0)
	if errors.Is(err, unix.EISDIR) {
		err = unix.Unlinkat(fd, name, unix.AT_REMOVEDIR)
	}
	if errors.Is(err, unix.ENOTEMPTY) || errors.Is(err, unix.EEXIST) {
		dir, openErr := openChild(parent, name)
		if openErr != nil {
			return ignoreMissing(openErr)
		}
		defer dir.Close()
		if err := removeEntries(dir, ""); err != nil {
			return err
		}
		err = unix.Unlinkat(fd, name, unix.AT_REMOVEDIR)
	}
	if err == nil || errors.Is(err, unix.EBUSY) { // EBUSY means that it is a mount point
		return nil
	}
	return ignoreMissing(&fs.PathError{Op: "remove", Path: name, Err: err})
}
