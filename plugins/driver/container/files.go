package container

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	securejoin "github.com/cyphar/filepath-securejoin"
)

// resolve follows the image's symbolic links by their text, also to missing files. The kernel would follow a link
// through /proc/self/fd into a volume that is open, but not yet read-only.
func resolve(path string) (string, error) { return securejoin.SecureJoin("/", path) }

// makeDir creates a directory in the container, and returns its resolved path.
func makeDir(path string) (string, error) {
	dir, err := resolve(path)
	if err != nil {
		return "", err
	}
	return dir, os.MkdirAll(dir, 0o755)
}

// clearPath creates the parent directory of path, removes what the image has at path, and returns the resolved path.
func clearPath(path string) (string, error) {
	dir, err := makeDir(filepath.Dir(path))
	if err != nil {
		return "", err
	}
	path = filepath.Join(dir, filepath.Base(path))
	return path, os.RemoveAll(path)
}

// replaceFile writes a file in the container, in place of any file or link that the image has at path.
func replaceFile(path, content string) error {
	path, err := clearPath(path)
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(content), 0o644)
}

// symlink is a symbolic link to create in a container.
type symlink struct{ path, target string }

// create creates the link, and replaces any file that the image has at its path.
func (s symlink) create() error {
	path, err := clearPath(s.path)
	if err != nil {
		return err
	}
	return os.Symlink(s.target, path)
}

// createIfMissing creates the link in an existing directory, unless the image has a file at its path.
func (s symlink) createIfMissing() error {
	dir, err := resolve(filepath.Dir(s.path))
	if err != nil {
		return err
	}
	err = os.Symlink(s.target, filepath.Join(dir, filepath.Base(s.path)))
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}
