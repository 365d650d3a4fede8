package cache

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// file tracks the pieces of one distinct file content, which any number of versions can share.
type file struct {
	weights.File
	id string
	// diskMu is held shared by writers of pieces, and exclusively while the file is scanned, renamed or removed. Lock
	// it after Cache.versionsMu and before Cache.mu.
	diskMu sync.RWMutex

	state         fileState
	pieces        []pieceState
	verifiedBytes int64
	// versionCount is the number of versions that contain the file.
	versionCount int
}

type fileState uint8

const (
	unscanned fileState = iota // an earlier process may have left a partial file
	partial
	complete
)

type pieceState uint8

const (
	missing pieceState = iota
	writing
	verified
)

func (f *file) setComplete() {
	f.state = complete
	f.verifiedBytes = f.Bytes
	f.pieces = slices.Repeat([]pieceState{verified}, len(f.Pieces))
}

func (f *file) reset(s fileState) {
	f.state = s
	f.verifiedBytes = 0
	clear(f.pieces)
}

func (f *file) setVerified(i int) {
	_, bytes := f.Piece(i)
	f.pieces[i] = verified
	f.verifiedBytes += bytes
}

const bufferBytes = 256 << 10

var buffers = sync.Pool{New: func() any { return new([bufferBytes]byte) }}

// copyPiece copies piece i and checks its hash. Errors from src are reported as faults of the source.
func (f *file) copyPiece(i int, dst io.Writer, src io.Reader) error {
	buffer := buffers.Get().(*[bufferBytes]byte)
	defer buffers.Put(buffer)
	hash := sha256.New()
	for _, remaining := f.Piece(i); remaining > 0; remaining -= bufferBytes {
		chunk := buffer[:min(remaining, bufferBytes)]
		if _, err := io.ReadFull(src, chunk); err != nil {
			return weights.SourceUnavailable.Errorf("read piece %d of %s: %v", i, f.Path, err)
		}
		hash.Write(chunk)
		if _, err := dst.Write(chunk); err != nil {
			return classifyDiskError(err)
		}
	}
	if hex.EncodeToString(hash.Sum(nil)) != f.Pieces[i] {
		return weights.SourceCorrupt.Errorf("piece %d of %s is corrupt: its SHA-256 is not %s", i, f.Path, f.Pieces[i])
	}
	return nil
}

// maxGap is the number of consecutive bad pieces after which a scan stops. Pieces are requested in order, so a gap
// this long means that the rest was never written.
const maxGap = 64

// scan returns the indexes of the correct pieces in the file at path. It fails only if ctx ends.
func (f *file) scan(ctx context.Context, path string) (good []int, err error) {
	content, err := os.Open(path)
	if err != nil {
		return nil, nil
	}
	defer content.Close()
	for i, gap := 0, 0; i < len(f.Pieces) && gap < maxGap && ctx.Err() == nil; i++ {
		offset, bytes := f.Piece(i)
		gap++
		if f.copyPiece(i, io.Discard, io.NewSectionReader(content, offset, bytes)) == nil {
			good = append(good, i)
			gap = 0
		}
	}
	return good, ctx.Err()
}

// resume recovers the pieces of an unscanned file.
func (c *Cache) resume(ctx context.Context, f *file) error {
	f.diskMu.Lock()
	defer f.diskMu.Unlock()
	if f.state != unscanned {
		return nil
	}
	good, err := f.scan(ctx, c.dir.partial(f.id))
	if err != nil {
		return err
	}
	c.update(func() {
		f.reset(partial)
		for _, i := range good {
			f.setVerified(i)
		}
	})
	return nil
}

// syncAndMakeReadOnly makes a file durable and read-only once it has all its pieces.
func (c *Cache) syncAndMakeReadOnly(f *file) error {
	f.diskMu.Lock()
	defer f.diskMu.Unlock()
	if f.state == complete {
		return nil
	}
	if f.verifiedBytes != f.Bytes {
		return ErrRestart
	}
	path := c.dir.partial(f.id)
	content, err := os.Open(path)
	if err != nil {
		return err
	}
	// The data must be durable before the modification time marks it as verified.
	if err := errors.Join(content.Sync(), content.Close()); err != nil {
		c.update(func() { f.reset(partial) })
		return err
	}
	if err := errors.Join(os.Chmod(path, 0o444), os.Chtimes(path, verifiedTime, verifiedTime)); err != nil {
		return err
	}
	if err := os.Rename(path, c.dir.file(f.id)); err != nil {
		return err
	}
	c.update(f.setComplete)
	return nil
}
