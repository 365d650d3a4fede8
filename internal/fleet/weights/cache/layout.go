// Package cache keeps verified versions of weights and images on a node's disk, within a size limit.
//
//	partial/ID                    a file being downloaded
//	files/ID                      a complete file, shared by versions
//	layers/NAME                   an unpacked OCI layer, or a file that says why it is invalid
//	layers/.scratch/              layers being unpacked or deleted
//	versions/DIGEST               locked by the lanes that use it; its mtime is the last use
//	versions/DIGEST/manifest
//	versions/DIGEST/discards      grows whenever one of its files is discarded as damaged
//	versions/DIGEST/data/PATH     hard links to files, which runners read
//
// The driver plugin owns the Cache. Keepers outlive it, and use only Acquire.
package cache

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// verifiedTime is the modification time of every verified file. Any later write changes it.
var verifiedTime = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

const (
	partialDir  = "partial"
	filesDir    = "files"
	versionsDir = "versions"
	layersDir   = "layers"
	scratchDir  = "layers/.scratch"
)

// layout is the cache's directory.
type layout string

func (l layout) path(names ...string) string {
	return filepath.Join(string(l), filepath.Join(names...))
}
func (l layout) partial(id string) string      { return l.path(partialDir, id) }
func (l layout) file(id string) string         { return l.path(filesDir, id) }
func (l layout) version(digest string) string  { return l.path(versionsDir, digest) }
func (l layout) manifest(digest string) string { return l.path(versionsDir, digest, "manifest") }
func (l layout) data(digest string) string     { return l.path(versionsDir, digest, "data") }
func (l layout) discards(digest string) string { return l.path(versionsDir, digest, "discards") }

func (l layout) layer(name string) string { return l.path(layersDir, name) }

// layerName returns the directory name of a layer. It includes the size limit, because the limit decides whether the
// layer is valid.
func layerName(f weights.File) string {
	return weights.Sum(fmt.Appendf(nil, "%s:%d", f.ID(), f.Unpacked))
}

// discardMark returns a counter that every markDiscard increases. The counter is the size of the version's discards file.
func (l layout) discardMark(digest string) int64 {
	info, err := os.Stat(l.discards(digest))
	if err != nil {
		return 0
	}
	return info.Size()
}

// markDiscard signals to the version's leaseholders that a file was discarded. It writes no data, because the disk
// may be full. It ignores errors, which must not prevent the repair.
func (l layout) markDiscard(digest string) {
	if f, err := os.OpenFile(l.discards(digest), os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
		_ = f.Truncate(l.discardMark(digest) + 1)
		f.Close()
	}
}

// MakeDir creates an empty directory in which a cache can be opened later.
func MakeDir(dir string) error { return makeDirs(dir, 0o711) }

// create creates the cache's directories. Runners can open only the versions whose digests they know.
func (l layout) create() error {
	return errors.Join(makeDirs(l.path(versionsDir), 0o711), makeDirs(l.path(filesDir), 0o700), makeDirs(l.path(partialDir), 0o700),
		makeDirs(l.path(layersDir), 0o700), makeDirs(l.path(scratchDir), 0o700))
}

// createPrivateDirIfNeeded creates the version's weights.PrivateDir, which only the cache's owner can enter, if the
// file belongs there.
func (l layout) createPrivateDirIfNeeded(digest string, f weights.File) error {
	if !strings.HasPrefix(f.Path, weights.PrivateDir+"/") {
		return nil
	}
	if err := makeDirs(l.data(digest), 0o755); err != nil {
		return err
	}
	return makeDirs(filepath.Join(l.data(digest), weights.PrivateDir), 0o700)
}

// isIntact reports whether the file is unchanged since it was verified.
func isIntact(path string, f weights.File) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode().IsRegular() && info.Size() == f.Bytes && info.ModTime().Equal(verifiedTime)
}

// checkData returns nil if a version is ready: all of its files are intact, and all of its layers are unpacked.
func (l layout) checkData(digest string, m *weights.Manifest) error {
	for _, f := range m.Files {
		if !isIntact(filepath.Join(l.data(digest), f.Path), f) {
			return fmt.Errorf("%s is missing or was modified", f.Path)
		}
	}
	for _, f := range m.Layers() {
		if _, err := os.Lstat(l.layer(layerName(f))); err != nil {
			return fmt.Errorf("%s is not unpacked: %w", f.Path, err)
		}
	}
	return nil
}

func (l layout) readManifest(digest string) (*weights.Manifest, error) {
	f, err := os.Open(l.manifest(digest))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, weights.MaxManifestBytes))
	if err != nil {
		return nil, err
	}
	if weights.Sum(data) != digest {
		return nil, errors.New("its manifest was modified")
	}
	return weights.Decode(data)
}

// lock opens a file and takes a flock, which is released when the file is closed.
func lock(path string, how int) (*os.File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), how); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// makeDirs creates a directory and its missing parents with exactly this mode, whatever the umask.
func makeDirs(dir string, mode os.FileMode) error {
	if info, err := os.Stat(dir); err == nil && info.IsDir() {
		return nil
	}
	if err := makeDirs(filepath.Dir(dir), mode); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, mode); err != nil {
		return err
	}
	return os.Chmod(dir, mode)
}

// classifyDiskError classifies an error of the file system.
func classifyDiskError(err error) error {
	switch {
	case err == nil || errors.Is(err, ErrRestart) || errors.As(err, new(weights.Fault)):
		return err
	case errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT):
		return weights.DiskFull.Errorf("the disk is full: %v", err)
	}
	return weights.DiskError.Errorf("cannot use weights_dir: %v", err)
}
