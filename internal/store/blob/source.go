package blob

import (
	"context"
	"crypto/sha256"
	"fmt"
	"hash/maphash"
	"io"
	"sync"
)

const (
	maxParts     = 10_000 // S3's limit for one multipart upload
	minPartBytes = 8 << 20
)

var errChanged = fmt.Errorf("%w: the content changed during its upload", ErrDamaged)

// partSize returns the size of all but the last part of an object. An object that can occupy
// every request slot gets larger parts, because S3 limits the requests per second.
func partSize(size int64) int64 {
	return max(minPartBytes, min(size/uploadRequests, 2*minPartBytes), size/maxParts+1)
}

// source is content that has been hashed. Its parts can be read again, concurrently, and fail
// with errChanged unless they have the bytes that were hashed.
type source struct {
	content io.ReaderAt
	size    int64
	sha256  []byte
	// sums has a fingerprint of each part. A second SHA-256 would double the CPU time, and a
	// CRC can miss every change to a record that ends with its own CRC.
	sums []uint64
	seed maphash.Seed
}

// hashSource reads content once. Empty content has one part.
func hashSource(ctx context.Context, content io.ReadSeeker) (*source, error) {
	size, err := content.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	at, ok := content.(io.ReaderAt)
	if !ok {
		at = &seekingReader{content: content}
	}
	s := &source{content: at, size: size, seed: maphash.MakeSeed()}
	whole := sha256.New()
	for i := range int((size-1)/partSize(size) + 1) {
		p := s.part(i)
		if _, err := io.CopyN(io.MultiWriter(whole, &p.hash), Metered(ctx, p.section), p.section.Size()); err == io.EOF {
			return nil, errChanged
		} else if err != nil {
			return nil, err
		}
		s.sums = append(s.sums, p.hash.Sum64())
	}
	s.sha256 = whole.Sum(nil)
	return s, nil
}

// part returns a new reader of a part. The first has index 0.
func (s *source) part(index int) *part {
	length := partSize(s.size)
	offset := int64(index) * length
	p := &part{source: s, index: index, section: io.NewSectionReader(s.content, offset, min(length, s.size-offset))}
	p.hash.SetSeed(s.seed)
	return p
}

func (s *source) hasGrown() bool {
	n, _ := s.content.ReadAt(make([]byte, 1), s.size)
	return n > 0
}

// part withholds its last bytes if it has changed, so that no request that carries it is complete.
type part struct {
	source  *source
	index   int
	section *io.SectionReader
	offset  int64
	hash    maphash.Hash // of what was read since the last rewind
}

func (p *part) Read(b []byte) (int, error) {
	n, err := p.section.Read(b)
	p.hash.Write(b[:n])
	p.offset += int64(n)
	if (err == io.EOF || p.offset == p.section.Size()) && (p.hash.Sum64() != p.source.sums[p.index] || p.source.hasGrown()) {
		return 0, errChanged
	}
	return n, err
}

// Seek lets the S3 client measure the part, and rewind it after signing or for a retry.
func (p *part) Seek(offset int64, whence int) (_ int64, err error) {
	if p.offset, err = p.section.Seek(offset, whence); p.offset == 0 {
		p.hash.Reset()
	}
	return p.offset, err
}

// seekingReader implements io.ReaderAt with Seek.
type seekingReader struct {
	mu      sync.Mutex
	content io.ReadSeeker
}

func (r *seekingReader) ReadAt(b []byte, offset int64) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, err := r.content.Seek(offset, io.SeekStart); err != nil {
		return 0, err
	}
	n, err := io.ReadFull(r.content, b)
	if err == io.ErrUnexpectedEOF {
		err = io.EOF
	}
	return n, err
}
