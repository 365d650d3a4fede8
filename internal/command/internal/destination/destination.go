// Package destination puts a downloaded directory in its place once it is complete.
//
// The destination must be new, empty, or an earlier download, which a marker file identifies. The files of an earlier
// download are moved aside, together with whatever the user has added or changed. An existing destination is filled
// instead of replaced, because it may be a link, a mount point or a shell's working directory.
package destination

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
)

// PartialSuffix ends the name of a directory that holds an unfinished download of a checkpoint.
const PartialSuffix = ".gangd-partial"

// ErrOccupied means that a destination holds something other than downloaded results.
var ErrOccupied = errors.New("it exists, and is neither an empty directory nor an earlier download of results; choose another path")

// reservedName matches the names that this package and its callers use in a destination. They are not its content.
var reservedName = regexp.MustCompile(`^\.gangd-(download|partial|earlier\..+|[A-Z2-7]{26,})$`)

// IsBookkeeping reports whether a file name is that of a marker, of an unfinished download, or of an earlier download
// that is kept inside its destination.
func IsBookkeeping(name string) bool {
	return strings.HasSuffix(name, PartialSuffix) || reservedName.MatchString(name)
}

// StagingName returns an unused path in dir. Unlike os.CreateTemp, it leaves the mode to the caller and the umask.
func StagingName(dir string) string { return filepath.Join(dir, ".gangd-"+rand.Text()) }

// StagingDir returns the directory in which to assemble a download: path if that exists, and otherwise its parent.
func StagingDir(path string) (string, error) {
	path = filepath.Clean(path)
	if !exists(path) {
		parent := filepath.Dir(path)
		return parent, os.MkdirAll(parent, 0o755)
	}
	names, err := content(path)
	earlier, isDownload := ReadMarker(path)
	if errors.Is(err, syscall.ENOTDIR) || len(names) > 0 && (!isDownload || earlier.Code) {
		return "", ErrOccupied
	}
	return path, err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// content returns the names in dir that are not reserved.
func content(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	var names []string
	for _, entry := range entries {
		if !reservedName.MatchString(entry.Name()) {
			names = append(names, entry.Name())
		}
	}
	return names, err
}

// Publish moves a tree from the StagingDir to path, and marks it as the download of the gang or array id. A new path
// appears atomically. If Publish has moved an earlier download aside, it returns where that is now, even with an error.
func Publish(tree, path, id string) (aside string, err error) {
	path = filepath.Clean(path)
	if !exists(path) {
		if err := mark(tree, Marker{ID: id}); err != nil {
			return "", err
		}
		err := os.Rename(tree, path)
		if !errors.Is(err, fs.ErrExist) { // otherwise, another command has just created path
			return "", err
		}
	}
	unlock, err := lock(path)
	if err != nil {
		return "", err
	}
	defer unlock()
	if _, err := StagingDir(path); err != nil { // another program may have written there meanwhile
		return "", fmt.Errorf("%s: %w", path, err)
	}
	earlier, isDownload := ReadMarker(path)
	if err := mark(tree, Marker{ID: id, Existed: earlier.Existed || !isDownload}); err != nil {
		return "", err
	}
	if earlier.ID == id && isRepeatedIn(path, tree) {
		err = removeContent(path)
	} else if isDownload {
		aside, err = moveAside(path, earlier.ID)
	}
	if err != nil {
		return aside, err
	}
	return aside, fill(path, tree)
}

// mark gives a tree its marker. It replaces one that the program has copied into its output.
func mark(tree string, m Marker) error {
	if err := os.RemoveAll(filepath.Join(tree, MarkerName)); err != nil {
		return err
	}
	return m.write(tree)
}

// fill moves a tree's entries to dir. The marker is first, so that dir is a download even after a crash.
func fill(dir, tree string) error {
	if err := move([]string{MarkerName}, tree, dir); err != nil {
		return err
	}
	names, err := content(tree)
	if err != nil {
		return err
	}
	if err := move(names, tree, dir); err != nil {
		return err
	}
	return os.RemoveAll(tree)
}

func move(names []string, from, to string) error {
	for _, name := range names {
		if err := os.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	return nil
}

// lock waits until no other command is publishing to dir. It does not wait on a file system that cannot lock a
// directory.
func lock(dir string) (unlock func(), err error) {
	file, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	_ = syscall.Flock(int(file.Fd()), syscall.LOCK_EX)
	return func() { file.Close() }, nil
}
