package blob

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// mkdirAll creates dir, which is below the root, and its missing parents except the root.
func (d directory) mkdirAll(dir string) error {
	rel, err := filepath.Rel(d.root, dir)
	if err != nil || rel == "." {
		return err
	}
	err = os.Mkdir(dir, 0o777)
	if errors.Is(err, fs.ErrNotExist) {
		err = d.mkdirAll(filepath.Dir(dir))
		if err == nil {
			err = os.Mkdir(dir, 0o777)
		}
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err == nil {
		_ = d.inheritOwner(rel) // some file systems and users cannot change ownership
	}
	return err
}

// createRoot creates a missing store directory, accessible only to its creator. An existing directory keeps its permissions.
func createRoot(dir string) error {
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(dir)), 0o777); err != nil {
		return err
	}
	return os.MkdirAll(dir, 0o700)
}

// restrictRoot removes access to a new store's directory from users who cannot be its writers. Nodes write as root,
// as the owner, or through a group with write permission, so such a group keeps its access.
//
// Two kinds of directory are left unchanged. If other users already have no access, the operator has chosen the
// permissions. If the directory has content, it may be in use for something else.
func restrictRoot(dir string) error {
	info, err := os.Stat(dir)
	if err != nil || info.Mode()&0o007 == 0 {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil || slices.ContainsFunc(entries, isContent) {
		return err
	}
	mode := info.Mode() &^ 0o007
	if mode&0o020 == 0 {
		mode &^= 0o070
	}
	return os.Chmod(dir, mode)
}

// isContent reports whether an entry is real content. It returns false for entries that a file system or Open adds to
// an empty directory, such as .snapshot and .partial.
func isContent(entry fs.DirEntry) bool {
	return !strings.HasPrefix(entry.Name(), ".") && entry.Name() != "lost+found"
}

// PublicDir returns the directory of a file:// store if every user can enter it, or "".
func (s *Store) PublicDir(ctx context.Context) (string, error) {
	d, isDirectory := s.backend.(directory)
	if !isDirectory {
		return "", nil
	}
	return runBounded(ctx, s, 0, func(context.Context) (string, error) {
		dir, err := filepath.EvalSymlinks(d.root)
		if err != nil {
			return "", err
		}
		for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
			if info, err := os.Stat(dir); err != nil || info.Mode()&0o001 == 0 {
				return "", err
			}
		}
		return d.root, nil
	})
}

// inheritOwner gives a new directory the owner, group and group permissions of
// the root, because keepers and agents write to it as different users.
func (d directory) inheritOwner(rel string) error {
	// Keepers are privileged, so a symbolic link must not lead out of the store.
	root, err := os.OpenRoot(d.root)
	if err != nil {
		return err
	}
	defer root.Close()
	want, err := root.Stat(".")
	if err != nil {
		return err
	}
	dir, err := root.OpenFile(rel, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	have, err := dir.Stat()
	if err != nil {
		return err
	}
	owner := want.Sys().(*syscall.Stat_t)
	if dir.Chown(int(owner.Uid), int(owner.Gid)) != nil {
		// An unprivileged user may still set the group.
		if err := dir.Chown(-1, int(owner.Gid)); err != nil {
			return err
		}
	}
	return dir.Chmod(have.Mode() | want.Mode()&(0o070|fs.ModeSetgid))
}
