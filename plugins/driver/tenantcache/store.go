// Package tenantcache keeps a directory for each tenant on a node, in which its gangs cache downloads and builds.
//
// Keepers take a Lease on a cache, and the driver plugin's Janitor bounds the caches. They share no state but the disk:
//
//	.gangd-cache/               beside Nomad's allocations, and private to the driver
//	  TENANT.UID.RANDOM/        one cache
//	    current                 exists while new gangs may use the cache; its time is that of the last use
//	    usage                   the size at the last measurement
//	    forgiven                the size up to which Growth charges no lane
//	    leases/ID/lease         locked by the keeper of a gang that uses the cache
//	    leases/ID/private/      that gang's own files
//	    view/                   what the gangs see
//	      cache/                XDG_CACHE_HOME
//	      private/              the mount point of each gang's own files
//	      scratch/ID/           a gang's files that are hard links to those of the cache
//
// A cache is deleted only as a whole, because tools fail if single files are missing, and only while it has no lease.
package tenantcache

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const storeName = ".gangd-cache"

// Store is the directory of a node's caches. Leases are created, and caches are chosen for deletion, only under its
// lock. A cache that is not current and has no lease therefore stays unused forever.
type Store string

// In returns the store in Nomad's alloc_dir.
func In(allocDir string) Store { return Store(filepath.Join(allocDir, storeName)) }

// locked calls f with the store's lock. f must be brief, because gangs wait for the lock when they start.
func (s Store) locked(f func() error) error {
	dir, err := os.Open(string(s))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		return os.NewSyscallError("lock "+string(s), err)
	}
	defer unlock(dir)
	return f()
}

// unlock releases a lock even if a child that is being started still shares the descriptor.
func unlock(f *os.File) { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }

// list returns the caches, or nothing if the store cannot be read.
func (s Store) list() []cache {
	entries, _ := os.ReadDir(string(s))
	var caches []cache
	for _, entry := range entries {
		if entry.IsDir() {
			caches = append(caches, cache(filepath.Join(string(s), entry.Name())))
		}
	}
	return caches
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
