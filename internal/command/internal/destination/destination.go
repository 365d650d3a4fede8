// Package destination puts a downloaded directory in its place once it is complete.
//
// The destination must be new or empty. An existing one is filled instead of replaced, because it
// may be a link, a mount point or a shell's working directory.
package destination

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// StagingPrefix is the prefix of the names that a download may use in its StagingDir. They do not count as content.
const StagingPrefix = ".gangd-"

// ErrOccupied means that a destination is neither new nor empty.
var ErrOccupied = errors.New("it exists and is not an empty directory; remove it, or choose another path")

// StagingDir returns the directory in which to assemble a download: path if that exists, and otherwise its parent.
func StagingDir(path string) (string, error) {
	if !exists(path) {
		parent := filepath.Dir(filepath.Clean(path))
		return parent, os.MkdirAll(parent, 0o755)
	}
	entries, err := os.ReadDir(path)
	isContent := func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), StagingPrefix) }
	if errors.Is(err, syscall.ENOTDIR) || slices.ContainsFunc(entries, isContent) {
		return "", ErrOccupied
	}
	return path, err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Publish moves a tree from the StagingDir to path. A new path appears atomically.
func Publish(tree, path string) error {
	if _, err := StagingDir(path); err != nil { // another program may have written there meanwhile
		return fmt.Errorf("%s: %w", path, err)
	}
	if !exists(path) {
		return os.Rename(tree, path)
	}
	entries, err := os.ReadDir(tree)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := os.Rename(filepath.Join(tree, entry.Name()), filepath.Join(path, entry.Name())); err != nil {
			return err
		}
	}
	return os.Remove(tree)
}
