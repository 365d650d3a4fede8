package destination

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// earlierPrefix starts the name of an earlier download while it is inside its destination.
const earlierPrefix = ".gangd-earlier."

// moveAside moves the content of the download dir to DIR.ID, and returns that path, or "" if there is no content.
// The content stays in a hidden directory of dir if it cannot leave, as when dir is a mount point.
func moveAside(dir, id string) (string, error) {
	names, err := content(dir)
	if err != nil || len(names) == 0 {
		return "", err
	}
	inside := unusedName(filepath.Join(dir, earlierPrefix+id), "")
	if err := os.Mkdir(inside, 0o700); err != nil {
		return "", err
	}
	if err := (Marker{ID: id, MovedAside: true}).write(inside); err != nil {
		return "", err
	}
	if err := move(names, dir, inside); err != nil {
		return inside, err
	}
	// The files stay as private as they were. The user's rule that ignores dir does not match the new name, so the
	// directory ignores itself.
	if info, err := os.Stat(dir); err == nil {
		_ = os.Chmod(inside, info.Mode().Perm())
	}
	if ignore := filepath.Join(inside, ".gitignore"); !exists(ignore) {
		_ = os.WriteFile(ignore, []byte("*\n"), 0o644)
	}
	beside, err := siblingName(dir, id)
	if err != nil || os.Rename(inside, beside) != nil {
		return inside, nil
	}
	return beside, nil
}

// siblingName returns an unused path beside the directory that dir is or links to.
func siblingName(dir, id string) (string, error) {
	dir, err := filepath.EvalSymlinks(dir)
	if base := filepath.Base(dir); err == nil && (base == "." || base == "..") {
		dir, err = filepath.Abs(dir)
	}
	return unusedName(dir+"."+id, ""), err
}

// unusedName returns stem+extension. If that exists, it puts a number between the two.
func unusedName(stem, extension string) string {
	name := stem + extension
	for n := 2; exists(name); n++ {
		name = fmt.Sprintf("%s.%d%s", stem, n, extension)
	}
	return name
}

// isRepeatedIn reports whether tree has all of the content of dir, so that deleting that content loses nothing.
func isRepeatedIn(dir, tree string) bool {
	names, err := content(dir)
	for _, name := range names {
		err = errors.Join(err, filepath.WalkDir(filepath.Join(dir, name), func(path string, _ fs.DirEntry, err error) error {
			relative, _ := filepath.Rel(dir, path) // path is below dir
			if err == nil && !isSameEntry(path, filepath.Join(tree, relative)) {
				return fs.ErrNotExist
			}
			return err
		}))
	}
	return err == nil
}

// isSameEntry reports whether two paths are directories, links with one target, or files with one mode and content.
func isSameEntry(a, b string) bool {
	infoA, errA := os.Lstat(a)
	infoB, errB := os.Lstat(b)
	switch {
	case errA != nil || errB != nil || infoA.Mode() != infoB.Mode():
		return false
	case infoA.IsDir():
		return true
	case infoA.Mode().IsRegular():
		return infoA.Size() == infoB.Size() && hasSameDigest(a, b)
	}
	targetA, errA := os.Readlink(a)
	targetB, errB := os.Readlink(b)
	return errA == nil && errB == nil && targetA == targetB
}

func hasSameDigest(a, b string) bool {
	digestA, errA := digest(a)
	digestB, errB := digest(b)
	return errA == nil && errB == nil && bytes.Equal(digestA, digestB)
}

func digest(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, file)
	return hash.Sum(nil), err
}

func removeContent(dir string) error {
	names, err := content(dir)
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
	}
	return err
}

// PublishFile moves a downloaded file to path. A different file that is there is moved aside first, and its new path
// is returned. A file has no marker, so its name gets the time at which it was written, as in sea.20260131-154502.mp4.
func PublishFile(staged, path string) (aside string, err error) {
	earlier, isDownload := ReadMarker(path)
	info, err := os.Lstat(path)
	switch {
	case err != nil:
	case info.IsDir() && isDownload && !earlier.Code:
		aside = unusedName(filepath.Clean(path)+"."+earlier.ID, "")
	case info.Mode().IsRegular() && !isSameEntry(path, staged):
		extension := filepath.Ext(path)
		aside = unusedName(strings.TrimSuffix(path, extension)+info.ModTime().Format(".20060102-150405"), extension)
	}
	if aside != "" {
		if err := os.Rename(path, aside); err != nil {
			return "", err
		}
	}
	return aside, os.Rename(staged, path)
}
