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

// Verify hashes a version again and discards its damaged files. The version is not ready until a Download has
// published it again. If a file cannot be checked, Verify keeps it and returns an error.
func (c *Cache) Verify(ctx context.Context, digest string) error {
	v := withLock(c, func() *version { return c.versions[digest] })
	if v == nil {
		return nil
	}
	c.update(func() { v.ready = false })
	for _, f := range v.files {
		if c.rescanPartial(f) {
			continue
		}
		if err := c.rehash(ctx, f); err != nil && !errors.Is(err, ErrRestart) {
			return classifyDiskError(err)
		}
	}
	return nil
}

// Scrub hashes every complete file, because a failing disk changes neither size nor modification time. It sleeps for
// nine tenths of the time, to limit its load on the disk. It calls report with ErrRestart for each file that it
// discards, and with another error for each file that it cannot check. Intact versions stay ready throughout.
func (c *Cache) Scrub(ctx context.Context, report func(path string, err error)) {
	for _, f := range withLock(c, func() []*file { return slices.Collect(maps.Values(c.files)) }) {
		started := time.Now()
		cached := func() bool { return c.files[f.id] == f }
		if !withLock(c, func() bool { return f.state == complete }) {
			continue
		}
		if err := c.rehash(ctx, f); err != nil && ctx.Err() == nil && withLock(c, cached) {
			report(f.Path, err)
		}
		if retry.Sleep(ctx, 9*time.Since(started)) != nil {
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

// isDamage reports whether an error means that the file itself is missing or damaged. File systems report corruption
// with EBADMSG and EUCLEAN.
func isDamage(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains([]syscall.Errno{syscall.ENOENT, syscall.EISDIR, syscall.EIO, syscall.EBADMSG, syscall.EUCLEAN}, errno)
}

// rehash discards a complete file if it is damaged, and then returns ErrRestart. Discarding fails the runs that use
// the file, so it requires two bad reads. An error such as EMFILE does not count as a bad read.
func (c *Cache) rehash(ctx context.Context, f *file) error {
	for range 2 {
		if differs, err := f.differs(ctx, c.dir.file(f.id)); !differs && !isDamage(err) {
			return err
		}
	}
	c.versionsMu.Lock()
	defer c.versionsMu.Unlock()
	if c.files[f.id] == f {
		c.discard(f)
	}
	return ErrRestart
}

// rescanPartial makes the next Begin scan an incomplete file again. It returns false if the file is complete.
func (c *Cache) rescanPartial(f *file) bool {
	f.diskMu.Lock()
	defer f.diskMu.Unlock()
	if f.state == complete {
		return false
	}
	c.update(func() { f.reset(unscanned) })
	return true
}

// discard removes a damaged file from every version. The caller holds c.versionsMu.
func (c *Cache) discard(f *file) {
	f.diskMu.Lock()
	defer f.diskMu.Unlock()
	for _, v := range c.versions {
		if v.byID[f.id] == nil {
			continue
		}
		c.update(func() { v.ready = false })
		c.dir.markDiscard(v.digest) // mark first, before a runner can find the file missing
		for _, entry := range v.manifest.Files {
			if entry.Bytes == f.Bytes && entry.ID() == f.id {
				_ = os.Remove(filepath.Join(c.dir.data(v.digest), entry.Path)) // if this fails, Publish replaces the file
			}
		}
		c.dir.markDiscard(v.digest) // mark again, for leases acquired since the first mark
	}
	c.update(func() { f.reset(unscanned) })
	// Remove the file instead of repairing it in place, because a lane may have it open.
	_ = os.Remove(c.dir.file(f.id))
}
