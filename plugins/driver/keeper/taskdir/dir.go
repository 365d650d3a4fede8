package taskdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

// Dir is a task directory. The enclosing allocation directory keeps other users out.
type Dir struct {
	Path string
	// User runs the ranks. It is nil for the keeper's own user.
	User *process.Credential
}

// Join returns the absolute path of name.
func (d Dir) Join(name string) string { return filepath.Join(d.Path, name) }

// Local returns the absolute path of a file in NOMAD_TASK_DIR.
func (d Dir) Local(name string) string { return filepath.Join(d.Path, "local", name) }

// Create opens a directory, creating the missing parts of its path. They belong to owner, which may be nil.
func (d Dir) Create(name string, owner *process.Credential) (*os.Root, error) {
	return walk(d.Path, name, func(parent *os.Root, part string) (*os.Root, error) {
		err := parent.Mkdir(part, 0o755)
		if err == nil {
			err = owner.Chown(parent, part)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
		return OpenChild(parent, part)
	})
}

// Fill creates a directory that belongs to the keeper, and passes it to fill.
func (d Dir) Fill(name string, fill func(*os.Root) error) error {
	dir, err := d.Create(name, nil)
	if err != nil {
		return fmt.Errorf("create a directory for the runner: %w", err)
	}
	defer dir.Close()
	return fill(dir)
}

// MakePrivate creates directories for the ranks' user.
func (d Dir) MakePrivate(names ...string) error {
	for _, name := range names {
		dir, err := d.Create(name, nil)
		if err == nil {
			if d.User != nil {
				err = errors.Join(d.User.Chown(dir, "."), dir.Chmod(".", 0o700))
			}
			dir.Close()
		}
		if err != nil {
			return fmt.Errorf("create a directory for the runner: %w", err)
		}
	}
	return nil
}

// WriteLocal replaces a file in NOMAD_TASK_DIR. A container can read it as any user.
func (d Dir) WriteLocal(name, content string) error {
	dir, err := Open(d.Path, "local")
	if err != nil {
		return err
	}
	defer dir.Close()
	_ = dir.Remove(name) // if this fails, so does WriteNew
	return WriteNew(dir, name, content, 0o644, nil)
}

// Remove deletes directories, and logs failures.
func (d Dir) Remove(log hclog.Logger, names ...string) {
	for _, name := range names {
		if err := allocdir.RemoveAll(d.Path, name); err != nil {
			log.Warn("failed to delete a run's files from the task directory", "dir", name, "error", err)
		}
	}
}

// WriteNew creates a file for owner, which may be nil. It fails if the name exists.
func WriteNew(dir *os.Root, name, content string, mode fs.FileMode, owner *process.Credential) error {
	f, err := dir.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(content)
	if err == nil && owner != nil {
		err = f.Chown(owner.UID, owner.GID)
	}
	return errors.Join(err, f.Chmod(mode), f.Close())
}

// Open opens a directory below base.
func Open(base, name string) (*os.Root, error) { return walk(base, name, OpenChild) }

func walk(base, name string, open func(parent *os.Root, part string) (*os.Root, error)) (*os.Root, error) {
	dir, err := os.OpenRoot(base)
	for part := range strings.SplitSeq(name, "/") {
		if err != nil {
			break
		}
		parent := dir
		dir, err = open(parent, part)
		parent.Close()
	}
	return dir, err
}

// OpenChild opens a direct subdirectory.
func OpenChild(parent *os.Root, name string) (*os.Root, error) {
	entry, err := parent.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !entry.IsDir() {
		return nil, &fs.PathError{Op: "open", Path: name, Err: errors.New("a link or file has replaced the directory")}
	}
	dir, err := parent.OpenRoot(name + "/.") // without the dot, opening would block if the entry had been replaced with a FIFO
	if err != nil {
		return nil, err
	}
	if opened, err := dir.Stat("."); err != nil || !os.SameFile(entry, opened) {
		dir.Close()
		return nil, fmt.Errorf("%s was replaced while it was opened", name)
	}
	return dir, nil
}

// OpenFile opens a regular file at a path that a runner has supplied, and returns its name in root, whose absolute
// path is rootPath. The file must be below root, because the keeper can read files that the runner must not.
func OpenFile(root *os.Root, rootPath, path string) (name string, f *os.File, err error) {
	name = path
	if filepath.IsAbs(path) {
		name, err = filepath.Rel(rootPath, path)
		if err != nil {
			return "", nil, err
		}
	}
	f, err = root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block
	if err != nil {
		return "", nil, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = errors.New("not a regular file")
	}
	if err != nil {
		return "", nil, errors.Join(err, f.Close())
	}
	return name, f, nil
}
