package cache

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// Lease keeps a version from being evicted, until Close or the end of the process.
type Lease struct {
	Digest string
	// Dir holds the version's files.
	Dir string

	lock        *os.File
	layerLocks  []*os.File
	cache       layout
	manifest    *weights.Manifest
	discardMark int64
}

// Acquire leases a version of the cache in dir. It fails unless every file is verified and unmodified.
func Acquire(dir, digest string) (*Lease, error) {
	if !weights.IsSum(digest) {
		return nil, fmt.Errorf("invalid digest %.80q", digest)
	}
	l := layout(dir)
	locked, err := lock(l.version(digest), syscall.LOCK_SH)
	if err != nil {
		return nil, err
	}
	lease := &Lease{Digest: digest, Dir: l.data(digest), lock: locked, cache: l, discardMark: l.discardMark(digest)}
	lease.manifest, err = l.readManifest(digest)
	if err == nil {
		err = lease.CheckFiles()
	}
	if err != nil {
		locked.Close()
		return nil, err
	}
	for _, f := range lease.manifest.Layers() {
		layerLock, err := lock(l.layer(layerName(f)), syscall.LOCK_SH)
		if err != nil {
			return nil, errors.Join(err, lease.Close())
		}
		lease.layerLocks = append(lease.layerLocks, layerLock)
	}
	touch(locked.Name())
	return lease, nil
}

// VersionsDir returns the directory that contains the Dir of every lease on the cache in dir.
func VersionsDir(dir string) string { return layout(dir).path(versionsDir) }

// Bytes returns the size of the version's files.
func (l *Lease) Bytes() int64 { return l.manifest.Bytes() }

// ErrBadLayer means that a layer's content cannot be unpacked. The node is not at fault.
var ErrBadLayer = errors.New("invalid image layer")

// Layer returns the directory of the unpacked layer with this manifest path. Only root can reach it.
func (l *Lease) Layer(path string) (dir string, err error) {
	i := slices.IndexFunc(l.manifest.Files, func(f weights.File) bool { return f.Path == path && f.Unpacked > 0 })
	if i < 0 {
		return "", fmt.Errorf("%w: the version has no layer %.200q", ErrBadLayer, path)
	}
	dir = l.cache.layer(layerName(l.manifest.Files[i]))
	cause, err := os.ReadFile(dir)
	switch {
	case errors.Is(err, syscall.EISDIR):
		return dir, nil
	case err != nil:
		return "", err
	}
	return "", fmt.Errorf("%w %.12s: %s", ErrBadLayer, filepath.Base(path), cause)
}

// CheckFiles fails if a file is missing or was modified.
func (l *Lease) CheckFiles() error { return l.cache.checkData(l.Digest, l.manifest) }

// CheckDiscards fails if the cache has found a file damaged since Acquire, even if it has been
// repaired. It costs one system call.
func (l *Lease) CheckDiscards() error {
	if l.cache.discardMark(l.Digest) > l.discardMark {
		return errors.New("a file was found damaged after the lane opened")
	}
	return nil
}

// Close releases the lease.
func (l *Lease) Close() error {
	for _, f := range l.layerLocks {
		f.Close()
	}
	touch(l.lock.Name())
	return l.lock.Close()
}

// touch records a use. Errors are ignored, because they only change the order of eviction.
func touch(path string) { _ = os.Chtimes(path, time.Time{}, time.Now()) }
