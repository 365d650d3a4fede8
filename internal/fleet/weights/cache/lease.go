package cache

import (
	"errors"
	"fmt"
	"os"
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
	if lease.manifest, err = l.readManifest(digest); err == nil {
		err = lease.CheckFiles()
	}
	if err != nil {
		locked.Close()
		return nil, err
	}
	touch(locked.Name())
	return lease, nil
}

// VersionsDir returns the directory below which the Dir of every lease on the cache in dir lies.
func VersionsDir(dir string) string { return layout(dir).path(versionsDir) }

// Bytes is the size of the version's files.
func (l *Lease) Bytes() int64 { return l.manifest.Bytes() }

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

// Close ends the lease.
func (l *Lease) Close() error {
	touch(l.lock.Name())
	return l.lock.Close()
}

// touch records a use. A failure only changes the order of eviction.
func touch(path string) { _ = os.Chtimes(path, time.Time{}, time.Now()) }
