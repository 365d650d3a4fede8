package blob

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"hash/maphash"
	"io"
	"sync"

	"golang.org/x/sync/errgroup"
)

const (
	maxParts     = 10_000 // S3's limit for one multipart upload
	minPartBytes = 8 << 20
	// parallelChecks is how many parts are read concurrently to check whether they have changed.
	parallelChecks = 4
)

var errChanged = fmt.Errorf("%w: the content changed during its upload", ErrDamaged)

// partSize returns the size of all but the last part of an object. An object that can occupy
// every request slot gets larger parts, because S3 limits the requests per second.
func partSize(size int64) int64 {
	return max(minPartBytes, min(size/uploadRequests, 2*minPartBytes), size/maxParts+1)
}

// source is content to upload. Once it has been hashed, its parts can be read again, concurrently,
// and fail with errChanged unless they have the bytes that were hashed.
type source struct {
	content   io.ReaderAt
	size      int64
	partBytes int64
	seed      maphash.Seed

	sha256 string
	// sums holds the checksums of each part. Empty content has one part.
	sums []partSums
}

type partSums struct {
	// fingerprint detects changes. A second SHA-256 would double the CPU time, and a
	// CRC can miss every change to a record that ends with its own CRC.
	fingerprint uint64
	// crc32 is encoded as S3 expects it.
	crc32 string
}

func newSource(content io.ReadSeeker) (source, error) {
	size, err := content.Seek(0, io.SeekEnd)
	if err != nil {
		return source{}, err
	}
	at, ok := content.(io.ReaderAt)
	if !ok {
		at = &seekingReader{content: content}
	}
	return source{content: at, size: size, partBytes: partSize(size), seed: maphash.MakeSeed()}, nil
}

// key returns the name of the content, once it has been hashed.
func (s *source) key(prefix, ext string) string { return prefix + s.sha256 + ext }

// hash reads the content once to compute its checksums, and copies it to a writer in the same pass.
func (s *source) hash(ctx context.Context, to io.Writer) error {
	whole := sha256.New()
	for i := range int((s.size-1)/s.partBytes + 1) {
		p := s.part(i)
		crc := crc32.NewIEEE()
		n, err := copyTwice(io.MultiWriter(to, &p.hash, crc), whole, Metered(ctx, p.section))
		if err != nil {
			return err
		}
		if n < p.section.Size() {
			return errChanged
		}
		s.sums = append(s.sums, partSums{p.hash.Sum64(), base64.StdEncoding.EncodeToString(crc.Sum(nil))})
	}
	s.sha256 = hex.EncodeToString(whole.Sum(nil))
	return nil
}

// checkUnchanged reads the content again, and fails if it differs. Success means that the hash is of one consistent version.
func (s *source) checkUnchanged(ctx context.Context) error {
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(parallelChecks)
	for i := range s.sums {
		checks.Go(func() error {
			_, err := copyBuffered(io.Discard, Metered(ctx, s.part(i)))
			return err
		})
	}
	return checks.Wait()
}

// part returns a new reader of a part. The first has index 0.
func (s *source) part(index int) *part {
	offset := int64(index) * s.partBytes
	p := &part{source: s, index: index, section: io.NewSectionReader(s.content, offset, min(s.partBytes, s.size-offset))}
	p.hash.SetSeed(s.seed)
	return p
}

func (s *source) hasGrown() bool {
	n, _ := s.content.ReadAt(make([]byte, 1), s.size)
	return n > 0
}

// part reads one part of a source. If the content has changed, it returns an error instead of its last bytes, so a
// request that carries changed content never completes.
type part struct {
	source  *source
	index   int
	section *io.SectionReader
	offset  int64
	hash    maphash.Hash // hash of the bytes read since the last rewind
}

func (p *part) Read(b []byte) (int, error) {
	n, err := p.section.Read(b)
	p.hash.Write(b[:n])
	p.offset += int64(n)
	if (err == io.EOF || p.offset == p.section.Size()) && (p.hash.Sum64() != p.source.sums[p.index].fingerprint || p.source.hasGrown()) {
		return 0, errChanged
	}
	return n, err
}

// Seek lets the S3 client measure the part, and rewind it after signing or for a retry.
func (p *part) Seek(offset int64, whence int) (_ int64, err error) {
	p.offset, err = p.section.Seek(offset, whence)
	if p.offset == 0 {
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
