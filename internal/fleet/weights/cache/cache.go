package cache

import (
	"errors"
	"maps"
	"os"
	"slices"
	"sync"
	"syscall"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// Cache indexes the versions on a node's disk, and the files and layers that they share. It is safe for concurrent
// use. Disk errors and exceeded limits are returned as weights.Fault.
type Cache struct {
	dir           layout
	capacityBytes int64
	// dirLock is the flock that keeps a second driver from opening the cache.
	dirLock *os.File
	// freeBytes is replaced in tests.
	freeBytes func() int64

	// versionsMu is held while versions are added, published, repaired or evicted. Lock it before mu.
	versionsMu sync.Mutex

	// mu guards the maps and the mutable fields of their values. It is never held for slow I/O.
	mu       sync.Mutex
	versions map[string]*version
	files    map[string]*file
	layers   map[string]*layer
	changed  chan struct{} // closed and replaced when data arrives
}

// version is a manifest in the cache, complete or not.
type version struct {
	digest   string
	manifest *weights.Manifest
	files    []*file // one entry for each distinct content, in manifest order
	byID     map[string]*file
	// layers lists the version's distinct layers. unpacking lists the missing ones while Publish runs.
	layers, unpacking []*layer
	ready             bool
	// downloads counts the open Downloads, which prevent eviction.
	downloads int
}

// Open creates or reopens the cache in dir. Capacity explains limitBytes.
func Open(dir string, limitBytes int64) (*Cache, error) {
	c := &Cache{
		dir: layout(dir), capacityBytes: Capacity(dir, limitBytes),
		versions: make(map[string]*version), files: make(map[string]*file), layers: make(map[string]*layer), changed: make(chan struct{}),
		freeBytes: func() int64 { _, free := diskSpace(dir); return free },
	}
	err := c.dir.create()
	if err == nil {
		c.dirLock, err = lock(c.dir.path(filesDir), syscall.LOCK_EX|syscall.LOCK_NB)
	}
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, weights.DiskError.Errorf("another driver uses %s: give each Nomad client its own weights_dir", dir)
	}
	if err != nil {
		return nil, classifyDiskError(err)
	}
	if err := c.load(); err != nil {
		c.Close()
		return nil, classifyDiskError(err)
	}
	return c, nil
}

// SetFreeSpaceReserve makes the cache leave reserve() bytes of its file system free. Call it before the first download.
func (c *Cache) SetFreeSpaceReserve(reserve func() int64) {
	free := c.freeBytes
	c.freeBytes = func() int64 { return free() - reserve() }
}

// Close releases the directory to another process.
func (c *Cache) Close() error { return c.dirLock.Close() }

// load indexes the data that an earlier process left on disk, and removes the data that belongs to no version.
func (c *Cache) load() error {
	return errors.Join(
		c.prune(versionsDir, func(digest string) bool {
			m, err := c.dir.readManifest(digest)
			if err != nil {
				return c.isLeased(digest)
			}
			v := c.registerVersion(digest, m)
			for _, f := range v.files {
				if isIntact(c.dir.file(f.id), f.File) {
					f.setComplete()
				}
			}
			v.ready = v.isComplete() && c.dir.checkData(digest, m) == nil
			if !v.ready && c.isLeased(digest) { // the version was intact when the lease began, so notify the lease's holder
				c.dir.markDiscard(digest)
			}
			return true
		}),
		c.prune(filesDir, func(id string) bool { return c.files[id] != nil && c.files[id].state == complete }),
		c.prune(partialDir, func(id string) bool { return c.files[id] != nil && c.files[id].state != complete }),
		c.prune(layersDir, func(name string) bool {
			if c.layers[name] == nil {
				c.retireLayer(name)
			}
			return true
		}),
		os.RemoveAll(c.dir.path(scratchDir)),
	)
}

// prune removes the entries of a subdirectory for which keep returns false. It ignores names that the cache cannot
// have created.
func (c *Cache) prune(subdir string, keep func(name string) bool) error {
	entries, err := os.ReadDir(c.dir.path(subdir))
	for _, e := range entries {
		if weights.IsSum(e.Name()) && !keep(e.Name()) {
			err = errors.Join(err, os.RemoveAll(c.dir.path(subdir, e.Name())))
		}
	}
	return err
}

// registerVersion adds a version to the maps, unless it is already there.
func (c *Cache) registerVersion(digest string, m *weights.Manifest) *version {
	c.mu.Lock()
	defer c.mu.Unlock()
	if v := c.versions[digest]; v != nil {
		return v
	}
	v := &version{digest: digest, manifest: m, byID: make(map[string]*file)}
	for _, entry := range m.Distinct() {
		id := entry.ID()
		f := c.files[id]
		if f == nil {
			f = &file{File: entry, id: id, pieces: make([]pieceState, len(entry.Pieces))}
			c.files[id] = f
		}
		f.versionCount++
		v.files = append(v.files, f)
		v.byID[id] = f
	}
	c.indexLayers(v)
	c.versions[digest] = v
	return v
}

func (v *version) isComplete() bool {
	return !slices.ContainsFunc(v.files, func(f *file) bool { return f.state != complete })
}

// Copies lists the versions by digest, with their state and progress.
func (c *Cache) Copies() []weights.Copy {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make([]weights.Copy, 0, len(c.versions))
	for _, digest := range slices.Sorted(maps.Keys(c.versions)) {
		v := c.versions[digest]
		entry := weights.Copy{Digest: digest, State: weights.Downloading}
		if v.ready {
			entry.State = weights.Ready
		}
		for _, f := range v.files {
			entry.Bytes += f.verifiedBytes
			entry.Total += f.Bytes
		}
		for _, l := range v.unpacking {
			entry.UnpackBytes += l.consumedBytes.Load()
			entry.UnpackTotal += l.file.Bytes
		}
		out = append(out, entry)
	}
	return out
}

// update calls change with mu held, and wakes the callers of await.
func (c *Cache) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	close(c.changed)
	c.changed = make(chan struct{})
}

// withLock calls get with mu held, and returns its result.
func withLock[T any](c *Cache, get func() T) T {
	c.mu.Lock()
	defer c.mu.Unlock()
	return get()
}
