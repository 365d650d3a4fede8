package cache

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/retry"
)

// Verify hashes a version again and discards what is damaged. The version is not ready
// until a Download has published it again. A file that cannot be checked stays, and is an error.
func (c *Cache) Verify(ctx context.Context, digest string) error {
	v := read(c, func() *version { return c.versions[digest] })
	if v == nil {
		return nil
	}
	c.update(func() { v.ready = false })
	for _, f := range v.files {
		if c.distrustPartial(f) {
			continue
		}
		if err := c.rehash(ctx, f); err != nil && !errors.Is(err, ErrRestart) {
			return diskFault(err)
		}
	}
	return nil
}

// Scrub hashes every complete file, because a failing disk changes neither size nor time. It reads for a
// tenth of the time. It reports each file that it discards, with ErrRestart, or cannot check. Intact versions stay ready throughout.
func (c *Cache) Scrub(ctx context.Context, report func(path string, err error)) {
	for _, f := range read(c, func() []*file { return slices.Collect(maps.Values(c.files)) }) {
		began := time.Now()
		cached := func() bool { return c.files[f.id] == f }
		if !read(c, func() bool { return f.state == complete }) {
			continue
		}
		if err := c.rehash(ctx, f); err != nil && ctx.Err() == nil && read(c, cached) {
			report(f.Path, err)
		}
		if retry.Sleep(ctx, 9*time.Since(began)) != nil {
			return
		}
	}
}

// differs reports whether the file at path is short or has a wrong hash. Unlike scan, it returns I/O errors.
func (f *file) differs(ctx context.Context, path string) (differs bool, err error) {
	content, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer content.Close()
	for i := 0; i < len(f.Pieces) && !differs && ctx.Err() == nil; i++ {
		offset, bytes := f.Piece(i)
		hash := sha256.New()
		if _, err := io.Copy(hash, io.NewSectionReader(content, offset, bytes)); err != nil {
			return false, err
		}
		differs = hex.EncodeToString(hash.Sum(nil)) != f.Pieces[i]
	}
	return differs, ctx.Err()
}

// isDamage reports whether an error is about a file itself. File systems report corruption with the last two.
func isDamage(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains([]syscall.Errno{syscall.ENOENT, syscall.EISDIR, syscall.EIO, syscall.EBADMSG, syscall.EUCLEAN}, errno)
}

// rehash discards a complete file if it is damaged, and then returns ErrRestart.
// That fails the runs that use the file, so it takes two bad reads, and an error such as EMFILE is not one.
func (c *Cache) rehash(ctx context.Context, f *file) error {
	for range 2 {
		if differs, err := f.differs(ctx, c.dir.file(f.id)); !differs && !isDamage(err) {
			return err
		}
	}
	c.structure.Lock()
	defer c.structure.Unlock()
	if c.files[f.id] == f {
		c.discard(f)
	}
	return ErrRestart
}

// distrustPartial has the next Begin scan a file, and reports false if it is complete.
func (c *Cache) distrustPartial(f *file) bool {
	f.disk.Lock()
	defer f.disk.Unlock()
	if f.state == complete {
		return false
	}
	c.update(func() { f.reset(unscanned) })
	return true
}

// discard takes a damaged file out of every version. The caller holds structure.
func (c *Cache) discard(f *file) {
	f.disk.Lock()
	defer f.disk.Unlock()
	for _, v := range c.versions {
		if v.byID[f.id] == nil {
			continue
		}
		c.update(func() { v.ready = false })
		c.dir.markDiscard(v.digest) // before a runner can miss the file
		for _, entry := range v.manifest.Files {
			if entry.Bytes == f.Bytes && entry.ID() == f.id {
				_ = os.Remove(filepath.Join(c.dir.data(v.digest), entry.Path)) // Publish replaces what stays
			}
		}
		c.dir.markDiscard(v.digest) // for leases acquired since the first mark
	}
	c.update(func() { f.reset(unscanned) })
	// A lane may have the file open, so the repair must not write to it.
	_ = os.Remove(c.dir.file(f.id))
}
