package cache

import (
	"context"
	"errors"
	"io"
	"iter"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// ErrRestart means that a file was discarded as damaged during a download. Call Begin again.
var ErrRestart = errors.New("the download must be restarted")

// Download is an ongoing download of one version of a model or image, for which disk space is reserved. The version is
// not evicted before Close.
type Download struct {
	cache   *Cache
	version *version
	ctx     context.Context
}

// Manifest returns the encoded manifest of a version, or nil if the cache has no correct one.
func (c *Cache) Manifest(digest string) []byte {
	if data, err := os.ReadFile(c.dir.manifest(digest)); err == nil && weights.Sum(data) == digest {
		return data
	}
	return nil
}

// Begin reserves space for the version with this encoded manifest. It evicts other versions if necessary, except for
// those in keep, and recovers the pieces of an earlier download. Canceling ctx also interrupts Publish.
func (c *Cache) Begin(ctx context.Context, manifest []byte, keep []string) (*Download, error) {
	m, err := weights.Decode(manifest)
	if err != nil {
		return nil, weights.InvalidManifest.Errorf("%v", err)
	}
	d, err := c.reserve(ctx, manifest, m, keep)
	if err != nil {
		return nil, classifyDiskError(err)
	}
	for _, f := range d.version.files {
		if err := c.resume(ctx, f); err != nil {
			d.Close()
			return nil, err
		}
	}
	return d, nil
}

func (c *Cache) reserve(ctx context.Context, encoded []byte, m *weights.Manifest, keep []string) (*Download, error) {
	c.versionsMu.Lock()
	defer c.versionsMu.Unlock()
	digest := weights.Sum(encoded)
	isNew := c.versions[digest] == nil
	v := c.registerVersion(digest, m) // register first, so that eviction keeps the files that the new version shares
	if err := c.prepare(v, encoded, keep); err != nil {
		if isNew {
			_ = c.remove(v) // the next Open removes any leftovers
		}
		return nil, err
	}
	c.update(func() { v.downloads++ })
	return &Download{c, v, ctx}, nil
}

// prepare discards a version's damaged files, evicts other versions to make space, writes the manifest and allocates
// the missing files. The caller holds c.versionsMu.
func (c *Cache) prepare(v *version, manifest []byte, keep []string) error {
	if err := c.dir.create(); err != nil { // an operator may have emptied the cache
		return err
	}
	for _, f := range v.files {
		isComplete := withLock(c, func() bool { return f.state == complete })
		if isComplete && !isIntact(c.dir.file(f.id), f.File) {
			if _, err := os.Lstat(c.dir.file(f.id)); err != nil && !isDamage(err) {
				return err
			}
			c.discard(f)
		}
	}
	for _, l := range v.missingLayers() {
		c.invalidateVersionsUsing(l)
	}
	if err := c.evictFor(v, keep); err != nil {
		return err
	}
	// Mode 0o711 lets runners traverse the version's directory, but not open it. A runner that could open it could take
	// the file lock on the directory.
	if err := makeDirs(c.dir.version(v.digest), 0o711); err != nil {
		return err
	}
	if c.Manifest(v.digest) == nil {
		if err := os.WriteFile(c.dir.manifest(v.digest), manifest, 0o600); err != nil {
			return err
		}
	}
	for _, f := range v.files {
		if err := c.allocate(f); err != nil {
			return err
		}
	}
	return nil
}

// allocate preallocates a file's disk space, so that a full disk is detected before the transfer.
func (c *Cache) allocate(f *file) error {
	f.diskMu.Lock()
	defer f.diskMu.Unlock()
	if f.state == complete {
		return nil
	}
	path := c.dir.partial(f.id)
	// Make an existing partial file writable. If that fails, no partial file exists, so there is nothing to resume.
	if err := os.Chmod(path, 0o600); err != nil {
		c.update(func() { f.reset(partial) })
	}
	content, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer content.Close()
	// Fail only for lack of space. Any other error means that the file is empty or that the file system cannot
	// preallocate, and is ignored.
	if err := unix.Fallocate(int(content.Fd()), 0, 0, f.Bytes); errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return &os.PathError{Op: "allocate", Path: path, Err: err}
	}
	return content.Truncate(f.Bytes)
}

// Piece is a range of a file that is verified as a whole.
type Piece struct {
	FileID, SHA256 string
	Offset, Bytes  int64

	file  *file
	index int
}

// Missing yields the pieces to fetch. Every node uses the same order, so that a piece can
// be forwarded as soon as it arrives.
func (d *Download) Missing() iter.Seq[Piece] {
	return func(yield func(Piece) bool) {
		for _, f := range d.version.files {
			for i, sum := range f.Pieces {
				offset, bytes := f.Piece(i)
				isVerified := withLock(d.cache, func() bool { return f.pieces[i] == verified })
				if isVerified {
					continue
				}
				if !yield(Piece{FileID: f.id, SHA256: sum, Offset: offset, Bytes: bytes, file: f, index: i}) {
					return
				}
			}
		}
	}
}

// Store writes and verifies a piece. It does not read src if another version's download has already stored the piece.
func (d *Download) Store(ctx context.Context, p Piece, src io.Reader) error {
	c := d.cache
	f := p.file
	f.diskMu.RLock()
	defer f.diskMu.RUnlock()
	if f.state == unscanned { // Begin has scanned the file, so it was discarded since then
		return ErrRestart
	}
	// Wait while another download writes the piece. If the piece is missing, claim it under the same lock.
	claimed := false
	err := c.await(ctx, func() bool {
		claimed = f.pieces[p.index] == missing
		if claimed {
			f.pieces[p.index] = writing
		}
		return claimed || f.pieces[p.index] == verified
	})
	if !claimed {
		return err
	}
	err = c.write(p, src)
	c.update(func() {
		f.pieces[p.index] = missing
		if err == nil {
			f.setVerified(p.index)
		}
	})
	return classifyDiskError(err)
}

func (c *Cache) write(p Piece, src io.Reader) error {
	content, err := os.OpenFile(c.dir.partial(p.FileID), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	err = p.file.copyPiece(p.index, io.NewOffsetWriter(content, p.Offset), src)
	return errors.Join(err, content.Close())
}

// Publish unpacks any container image layers and makes the version available to Acquire, after all pieces are stored.
func (d *Download) Publish() error {
	c := d.cache
	v := d.version
	pending := d.version.missingLayers()
	c.update(func() { v.unpacking = pending })
	defer c.update(func() { v.unpacking = nil })
	for _, f := range v.files {
		if err := c.syncAndMakeReadOnly(f); err != nil {
			return classifyDiskError(err)
		}
	}
	if err := c.unpackAll(d.ctx, pending); err != nil {
		return classifyDiskError(err)
	}
	c.versionsMu.Lock()
	defer c.versionsMu.Unlock()
	if !withLock(c, v.isComplete) || len(v.missingLayers()) > 0 {
		return ErrRestart
	}
	for _, f := range v.manifest.Files {
		if err := c.dir.createPrivateDirIfNeeded(v.digest, f); err != nil {
			return classifyDiskError(err)
		}
		if err := c.hardLink(f, filepath.Join(c.dir.data(v.digest), f.Path)); err != nil {
			return classifyDiskError(err)
		}
	}
	touch(c.dir.version(v.digest))
	c.update(func() { v.ready = true })
	return nil
}

// hardLink makes path a hard link to the cached file.
func (c *Cache) hardLink(f weights.File, path string) error {
	target := c.dir.file(f.ID())
	want, err := os.Stat(target)
	if err != nil {
		return err
	}
	if have, err := os.Lstat(path); err == nil && os.SameFile(have, want) {
		return nil
	}
	mkdirErr := makeDirs(filepath.Dir(path), 0o755)
	removeErr := os.RemoveAll(path)
	if err := errors.Join(mkdirErr, removeErr); err != nil {
		return err
	}
	return os.Link(target, path)
}

// Close ends the download. Its pieces stay on disk for a later download, unless they are evicted.
func (d *Download) Close() { d.cache.update(func() { d.version.downloads-- }) }
