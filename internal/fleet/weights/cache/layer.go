package cache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/fleet/weights"
)

const (
	// parallelLayers is how many layers are unpacked concurrently. It applies per version, so that a small version
	// does not wait for a large one.
	parallelLayers = 4
	// A layer of up to maxFsyncs files is synced file by file, because syncfs also waits for unrelated data.
	maxFsyncs      = 2000
	parallelFsyncs = 16
)

// layer is the unpacked form of a file, which any number of versions share.
type layer struct {
	file         *file
	dir          string
	bytes        int64
	versionCount int
	// unpackLock is held while the layer is being unpacked. consumedBytes counts the bytes of file that have been read so far.
	unpackLock    *semaphore.Weighted
	consumedBytes atomic.Int64
}

func (l *layer) isUnpacked() bool {
	_, err := os.Lstat(l.dir)
	return err == nil
}

// indexLayers adds a version's layers to the index. The caller holds c.mu.
func (c *Cache) indexLayers(v *version) {
	for _, f := range v.manifest.Layers() {
		name := layerName(f)
		if c.layers[name] == nil {
			c.layers[name] = &layer{file: v.byID[f.ID()], dir: c.dir.layer(name), bytes: f.Unpacked, unpackLock: semaphore.NewWeighted(1)}
		}
		if l := c.layers[name]; !slices.Contains(v.layers, l) {
			l.versionCount++
			v.layers = append(v.layers, l)
		}
	}
}

func (v *version) missingLayers() []*layer {
	return slices.DeleteFunc(slices.Clone(v.layers), (*layer).isUnpacked)
}

// invalidateVersionsUsing marks the versions that use a missing layer as not ready, and notifies their leases. The caller
// holds c.versionsMu.
func (c *Cache) invalidateVersionsUsing(l *layer) {
	for _, v := range c.versions {
		if slices.Contains(v.layers, l) {
			c.update(func() { v.ready = false })
			c.dir.markDiscard(v.digest)
		}
	}
}

func (c *Cache) unpackAll(ctx context.Context, layers []*layer) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelLayers)
	for _, l := range layers {
		group.Go(func() error { return c.unpack(ctx, l) })
	}
	return group.Wait()
}

// unpack creates a layer's directory. If the layer's content is invalid, it instead creates a file of that name which
// holds the reason.
func (c *Cache) unpack(ctx context.Context, l *layer) error {
	if err := l.unpackLock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer l.unpackLock.Release(1)
	if l.isUnpacked() {
		return nil
	}
	scratch, err := os.MkdirTemp(c.dir.path(scratchDir), "")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	result := filepath.Join(scratch, "root")
	if err := makeDirs(result, 0o755); err != nil {
		return err
	}
	content, err := os.Open(c.dir.file(l.file.id))
	if err != nil {
		return err
	}
	defer content.Close()
	l.consumedBytes.Store(0)
	err = extract(progressReader{ctx, content, &l.consumedBytes}, result, l.bytes)
	if err != nil && !errors.Is(err, syscall.ENOSPC) && untar(strings.NewReader(""), result) != nil { // if even an empty archive fails, the node is at fault
		return weights.DiskError.Errorf("cannot unpack images, which requires a Nomad client that runs as root: %v", err)
	}
	if cause := err; cause != nil && causedByContent(cause, result) {
		err = c.rehash(ctx, l.file)
		if err == nil {
			result = filepath.Join(scratch, "cause")
			err = os.WriteFile(result, fmt.Appendf(nil, "%.500s", cause), 0o600)
		}
	}
	if err == nil {
		err = syncTree(result)
	}
	if err != nil {
		return err
	}
	return os.Rename(result, l.dir)
}

type progressReader struct {
	ctx   context.Context
	from  io.Reader
	count *atomic.Int64
}

func (r progressReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := r.from.Read(p)
	r.count.Add(int64(n))
	return n, err
}

// syncTree makes a directory tree durable. It syncs a small tree file by file, and otherwise syncs the whole file system.
func syncTree(root string) error {
	var paths []string
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err == nil && (e.IsDir() || e.Type().IsRegular()) {
			paths = append(paths, path)
		}
		if len(paths) > maxFsyncs || len(path) >= unix.PathMax {
			return errors.ErrUnsupported
		}
		return err
	})
	flush := unix.Fsync
	if err != nil {
		paths = []string{root}
		flush = unix.Syncfs
	}
	var group errgroup.Group
	group.SetLimit(parallelFsyncs)
	for _, path := range paths {
		group.Go(func() error {
			f, err := os.Open(path)
			if err != nil {
				return err
			}
			return errors.Join(flush(int(f.Fd())), f.Close())
		})
	}
	return group.Wait()
}

// retireLayer moves a layer to the returned path for deletion, so that a crash cannot leave a partial layer in place.
// The layer stays until a later Open if the move fails, or if a lane leases it through a version that is no longer in
// the index.
func (c *Cache) retireLayer(name string) (trash string) {
	trash = c.dir.path(scratchDir, name)
	if locked, err := lock(c.dir.layer(name), syscall.LOCK_EX|syscall.LOCK_NB); err == nil {
		_ = os.Rename(locked.Name(), trash)
		locked.Close()
	}
	return trash
}
