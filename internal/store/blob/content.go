package blob

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// slowestBytesPerSecond is the rate below which the transfer of an artifact is
// given up.
const slowestBytesPerSecond = 1 << 20

var extRule = regexp.MustCompile(`^(\.[a-z0-9]{1,10})?$`)

// PutContent stores content, which is read repeatedly from its start, under a prefix
// that ends with a '/', and its SHA-256. ext is empty or like ".mp4". It returns
// once the object is durable; an object of this content that is there already is
// success. Transient errors are retried. Content that changes while it is read
// is refused with an error that wraps ErrDamaged.
//
// Whoever else stores that content below the prefix has the same object, and cannot tell
// when it is removed. So each prefix has one owner, a gang, and what is below it goes when
// the gang does: no two gangs share an object, though they may have made the same.
func (s *Store) PutContent(ctx context.Context, prefix string, content io.ReadSeeker, ext, contentType string) (gang.Artifact, error) {
	return s.PutContentUnless(ctx, nil, prefix, content, ext, contentType)
}

// PutContentUnless is like PutContent, but stores nothing if the caller has that SHA-256 elsewhere.
// Unless elsewhere is nil, the content is therefore hashed before its transfer begins.
func (s *Store) PutContentUnless(ctx context.Context, elsewhere func(sha256 string) bool, prefix string, content io.ReadSeeker, ext, contentType string) (gang.Artifact, error) {
	if !extRule.MatchString(ext) {
		return gang.Artifact{}, fmt.Errorf("store under %s: invalid extension %q: use a '.' and up to 10 of a-z and 0-9", prefix, ext)
	}
	if err := checkKey(strings.TrimSuffix(prefix, "/")); err != nil || !strings.HasSuffix(prefix, "/") {
		return gang.Artifact{}, errors.Join(fmt.Errorf("store under %q: the prefix must be a valid key followed by '/'", prefix), err)
	}
	describe := func(hashed *source) gang.Artifact {
		return gang.Artifact{Key: hashed.key(prefix, ext), SHA256: hashed.sha256, Bytes: hashed.size, ContentType: contentType}
	}
	from, err := newSource(content)
	if err != nil {
		return gang.Artifact{}, fmt.Errorf("store under %s: read the content: %w", prefix, err)
	}
	if elsewhere == nil {
		stored, err := s.putIfNew(ctx, from, prefix, ext)
		if err != nil {
			return gang.Artifact{}, s.failed("write", prefix, err)
		}
		if stored != nil {
			a := describe(stored)
			_, err = s.holds(ctx, a) // a truncated object may have had the name
			return a, err
		}
	}

	if err := s.hashInTurn(ctx, &from); err != nil {
		return gang.Artifact{}, fmt.Errorf("store under %s: read the content: %w", prefix, err)
	}
	a := describe(&from)
	if elsewhere != nil && elsewhere(a.SHA256) {
		return a, nil
	}
	if there, err := s.holds(ctx, a); there || err != nil {
		return a, err
	}
	err = s.upload(ctx, a.Key, &from, contentType)
	if errors.Is(err, errExists) {
		_, err = s.holds(ctx, a)
		return a, err
	}
	if err != nil {
		return gang.Artifact{}, s.failed("write", a.Key, err)
	}
	return a, nil
}

// hashInTurn hashes no more large files at once than there are cores. The first ones are then sent
// while the others are hashed, instead of all being ready at the same time.
func (s *Store) hashInTurn(ctx context.Context, content *source) error {
	if content.size > minOverlapBytes {
		if err := s.hashSlots.Acquire(ctx, 1); err != nil {
			return err
		}
		defer s.hashSlots.Release(1)
	}
	return content.hash(ctx, io.Discard)
}

// holds reports whether the artifact is in the store. One of another length
// under its name is an error that wraps ErrDamaged.
func (s *Store) holds(ctx context.Context, a gang.Artifact) (bool, error) {
	o, err := s.Stat(ctx, a.Key)
	switch {
	case errors.Is(err, ErrNotFound):
		return false, nil
	case err != nil:
		return false, err
	case o.Bytes != a.Bytes:
		return false, fmt.Errorf("%w: %s in %s has %d bytes, expected %d: remove it and store it again", ErrDamaged, a.Key, s.url, o.Bytes, a.Bytes)
	}
	return true, nil
}

// Fetch copies an artifact to a writer and checks that its length and SHA-256
// are what a says; the error wraps ErrDamaged if they are not, ErrNotFound if
// the object is gone. What was written before an error is to be discarded.
func (s *Store) Fetch(ctx context.Context, a gang.Artifact, to io.Writer) error {
	sum, err := hex.DecodeString(a.SHA256)
	if err != nil || len(sum) != sha256.Size {
		return fmt.Errorf("fetch %s: invalid SHA-256 %q in its record", a.Key, a.SHA256)
	}
	r, err := s.Open(ctx, a.Key)
	if err != nil {
		return err
	}
	defer r.Close()
	if _, err := copyBuffered(to, verify(Metered(ctx, r), sum, a.Bytes)); err != nil {
		return s.failed("fetch", a.Key, err)
	}
	return nil
}

// transfer is how long one attempt may take that carries so many bytes.
func (b backoff) transfer(size int64) time.Duration {
	return b.patience + time.Duration(size/slowestBytesPerSecond)*time.Second
}

// verifier reads on from r, and ends with an error that wraps ErrDamaged
// instead of io.EOF where it was not the content that it should be.
type verifier struct {
	r    io.Reader
	hash hash.Hash
	sum  []byte
	left int64
}

func verify(r io.Reader, sum []byte, size int64) *verifier {
	return &verifier{r: r, hash: sha256.New(), sum: sum, left: size}
}

func (v *verifier) Read(p []byte) (int, error) {
	n, err := v.r.Read(p)
	v.hash.Write(p[:n])
	v.left -= int64(n)
	switch {
	case v.left < 0:
		return 0, fmt.Errorf("%w: longer than expected", ErrDamaged)
	case err == io.EOF && v.left > 0:
		return 0, fmt.Errorf("%w: %d bytes shorter than expected", ErrDamaged, v.left)
	case err == io.EOF && !bytes.Equal(v.hash.Sum(nil), v.sum):
		return 0, fmt.Errorf("%w: SHA-256 is %x, expected %x", ErrDamaged, v.hash.Sum(nil), v.sum)
	}
	return n, err
}
