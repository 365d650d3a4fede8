package cache

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// Capacity returns the size of a cache in dir: limitBytes, or half of the file system if limitBytes is 0. dir need not exist.
func Capacity(dir string, limitBytes int64) int64 {
	total, _ := diskSpace(dir)
	return cmp.Or(limitBytes, total/2)
}

func diskSpace(dir string) (total, free int64) {
	var fs syscall.Statfs_t
	for syscall.Statfs(dir, &fs) != nil && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	return int64(fs.Blocks) * fs.Bsize, int64(fs.Bavail) * fs.Bsize
}

// shortfall is how much must be evicted to meet each of the cache's limits.
type shortfall struct {
	cacheBytes, diskBytes int64
	versions              int
}

func (s shortfall) err(c *Cache) error {
	switch {
	case s.cacheBytes > 0:
		return weights.CacheFull.Errorf("the cache of %s is full of versions in use, and %s more are needed: increase weights_max_mib",
			weights.FormatBytes(c.capacityBytes), weights.FormatBytes(s.cacheBytes))
	case s.diskBytes > 0:
		return weights.DiskFull.Errorf("the disk is full: %s more are needed in %s", weights.FormatBytes(s.diskBytes), c.dir)
	case s.versions > 0:
		return weights.CacheFull.Errorf("the cache has reached its limit of %d versions, all in use", weights.MaxVersions)
	}
	return nil
}

func (c *Cache) shortfallOf(v *version) shortfall {
	s := shortfall{cacheBytes: -c.capacityBytes, diskBytes: -c.freeBytes(), versions: len(c.versions) - weights.MaxVersions}
	for _, f := range c.files {
		s.cacheBytes += f.Bytes
	}
	for _, f := range v.files {
		if _, err := os.Stat(c.dir.partial(f.id)); err != nil && !isIntact(c.dir.file(f.id), f.File) {
			s.diskBytes += f.Bytes
		}
	}
	reserved := slices.Clone(v.layers) // count the space for these layers, which unlike files are not preallocated
	for _, other := range c.versions {
		if withLock(c, func() bool { return other.downloads > 0 }) {
			reserved = append(reserved, other.layers...)
		}
	}
	for _, l := range c.layers {
		s.cacheBytes += l.bytes
		if slices.Contains(reserved, l) && !l.isUnpacked() {
			s.diskBytes += l.bytes
		}
	}
	return s
}

// evictFor removes the least recently used versions until v fits. It removes nothing if v would still not fit. The
// caller holds c.versionsMu.
func (c *Cache) evictFor(v *version, keep []string) error {
	if size := v.manifest.Bytes() + v.manifest.Unpacked(); size > c.capacityBytes {
		return weights.TooLarge.Errorf("the version (%s) is larger than the cache (%s): increase weights_max_mib",
			weights.FormatBytes(size), weights.FormatBytes(c.capacityBytes))
	}
	needed := c.shortfallOf(v)
	var victims []*version
	releasedFiles := make(map[*file]int)
	releasedLayers := make(map[*layer]int)
	for _, other := range c.versionsByLastUse() {
		if needed.err(c) == nil {
			break
		}
		if other == v || slices.Contains(keep, other.digest) || withLock(c, func() bool { return other.downloads > 0 }) {
			continue
		}
		if locked, err := lock(c.dir.version(other.digest), syscall.LOCK_EX|syscall.LOCK_NB); err == nil {
			defer locked.Close() // keep the lock, so that no lane acquires the version before it is removed
		} else if !errors.Is(err, os.ErrNotExist) {
			continue
		}
		victims = append(victims, other)
		needed.versions--
		for _, l := range other.layers {
			releasedLayers[l]++
			if releasedLayers[l] == l.versionCount {
				needed.cacheBytes -= l.bytes
				if l.isUnpacked() {
					needed.diskBytes -= l.bytes
				}
			}
		}
		for _, f := range other.files {
			releasedFiles[f]++
			if releasedFiles[f] == f.versionCount {
				needed.cacheBytes -= f.Bytes
				needed.diskBytes -= f.Bytes
			}
		}
	}
	err := needed.err(c)
	for i := 0; err == nil && i < len(victims); i++ {
		err = c.remove(victims[i])
	}
	return err
}

// Trim evicts unused versions, least recently used first, until the space reserved with SetFreeSpaceReserve is free. It
// reports whether it evicted any.
func (c *Cache) Trim() (evicted bool, err error) {
	c.versionsMu.Lock()
	defer c.versionsMu.Unlock()
	for _, v := range c.versionsByLastUse() {
		if c.freeBytes() >= 0 {
			break
		}
		if withLock(c, func() bool { return v.downloads > 0 }) {
			continue
		}
		if locked, lockErr := lock(c.dir.version(v.digest), syscall.LOCK_EX|syscall.LOCK_NB); lockErr == nil {
			evicted = true
			err = errors.Join(err, c.remove(v), locked.Close())
		}
	}
	return evicted, err
}

// versionsByLastUse returns all versions, least recently used first.
func (c *Cache) versionsByLastUse() []*version {
	var all []*version
	used := make(map[*version]time.Time)
	for _, v := range c.versions {
		if info, err := os.Stat(c.dir.version(v.digest)); err == nil {
			used[v] = info.ModTime()
		}
		all = append(all, v)
	}
	slices.SortFunc(all, func(a, b *version) int { return used[a].Compare(used[b]) })
	return all
}

// isLeased reports whether a lane holds a lease on the version.
func (c *Cache) isLeased(digest string) bool {
	locked, err := lock(c.dir.version(digest), syscall.LOCK_EX|syscall.LOCK_NB)
	if err == nil {
		locked.Close()
	}
	return errors.Is(err, syscall.EWOULDBLOCK)
}

// remove deletes a version, with the files and layers that no other version shares. The caller holds c.versionsMu.
func (c *Cache) remove(v *version) (err error) {
	// Remove the manifest first, because the next Open finishes the removal of any version without one.
	paths := []string{c.dir.manifest(v.digest), c.dir.version(v.digest)}
	c.update(func() {
		delete(c.versions, v.digest)
		for _, f := range v.files {
			f.versionCount--
			if f.versionCount == 0 {
				delete(c.files, f.id)
				paths = append(paths, c.dir.file(f.id), c.dir.partial(f.id))
			}
		}
	})
	for _, l := range v.layers {
		l.versionCount--
		if l.versionCount == 0 {
			name := filepath.Base(l.dir)
			c.update(func() { delete(c.layers, name) })
			paths = append(paths, c.retireLayer(name))
		}
	}
	for _, path := range paths {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}
