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

// slowestBytesPerSecond is the rate below which the transfer of an artifact times out.
const slowestBytesPerSecond = 1 << 20

var extRule = regexp.MustCompile(`^(\.[a-z0-9]{1,10})?$`)

// PutContent stores content under the key prefix + SHA-256 + ext, and returns once the object is durable. prefix must
// end with a '/', and ext is empty or like ".mp4". It succeeds if the object already exists, and retries transient
// errors. The content is read several times from its start. If it changes meanwhile, the error wraps ErrDamaged.
//
// All writers of the same content under a prefix share one object, and there is no reference counting. Each prefix
// therefore belongs to one gang, and its objects are deleted with that gang. Two gangs never share an object, even if
// they produce the same content.
func (s *Store) PutContent(ctx context.Context, prefix string, content io.ReadSeeker, ext, contentType string) (gang.Artifact, error) {
	return s.PutContentUnless(ctx, nil, prefix, content, ext, contentType)
}

// PutContentUnless is like PutContent, but stores nothing if skip returns true for the content's SHA-256, for example
// because the caller has stored it elsewhere. If skip is not nil, the content is therefore hashed before its transfer
// starts.
func (s *Store) PutContentUnless(ctx context.Context, skip func(sha256 string) bool, prefix string, content io.ReadSeeker, ext, contentType string) (gang.Artifact, error) {
	if !extRule.MatchString(ext) {
		return gang.Artifact{}, fmt.Errorf("store under %s: invalid extension %q: use a '.' and up to 10 of a-z and 0-9", prefix, ext)
	}
	if err := checkKey(strings.TrimSuffix(prefix, "/")); err != nil || !strings.HasSuffix(prefix, "/") {
		return gang.Artifact{}, errors.Join(fmt.Errorf("store under %q: the prefix must be a valid key followed by '/'", prefix), err)
	}
	describe := func(hashed *source) gang.Artifact {
		return gang.Artifact{Key: hashed.key(prefix, ext), SHA256: hashed.sha256, Bytes: hashed.size, ContentType: contentType}
	}
	src, err := newSource(content)
	if err != nil {
		return gang.Artifact{}, fmt.Errorf("store under %s: read the content: %w", prefix, err)
	}
	if skip == nil {
		stored, err := s.putIfNew(ctx, src, prefix, ext)
		if err != nil {
			return gang.Artifact{}, s.wrapError("write", prefix, err)
		}
		if stored != nil {
			a := describe(stored)
			_, err = s.hasArtifact(ctx, a) // the key may already have held a truncated object
			return a, err
		}
	}

	if err := s.hashLimited(ctx, &src); err != nil {
		return gang.Artifact{}, fmt.Errorf("store under %s: read the content: %w", prefix, err)
	}
	a := describe(&src)
	if skip != nil && skip(a.SHA256) {
		return a, nil
	}
	if exists, err := s.hasArtifact(ctx, a); exists || err != nil {
		return a, err
	}
	err = s.upload(ctx, a.Key, &src, contentType)
	if errors.Is(err, errExists) {
		_, err = s.hasArtifact(ctx, a)
		return a, err
	}
	if err != nil {
		return gang.Artifact{}, s.wrapError("write", a.Key, err)
	}
	return a, nil
}

// hashLimited hashes content, with at most one large file per core at a time. The first files can then be sent while
// the others are hashed, instead of all becoming ready together.
func (s *Store) hashLimited(ctx context.Context, content *source) error {
	if content.size > minOverlapBytes {
		if err := s.hashSlots.Acquire(ctx, 1); err != nil {
			return err
		}
		defer s.hashSlots.Release(1)
	}
	return content.hash(ctx, io.Discard)
}

// hasArtifact reports whether the artifact is in the store. If the object at its key has a different length, the
// error wraps ErrDamaged.
func (s *Store) hasArtifact(ctx context.Context, a gang.Artifact) (bool, error) {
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

// Fetch copies an artifact to a writer, and verifies its length and SHA-256. The error wraps ErrDamaged on a
// mismatch, and ErrNotFound if the object does not exist. After an error, the caller must discard anything that was
// written.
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
	if _, err := copyBuffered(to, newVerifier(Metered(ctx, r), sum, a.Bytes)); err != nil {
		return s.wrapError("fetch", a.Key, err)
	}
	return nil
}

// transferTimeout returns the timeout for one attempt of a request that carries size bytes.
func (b backoff) transferTimeout(size int64) time.Duration {
	return b.timeout + time.Duration(size/slowestBytesPerSecond)*time.Second
}

// verifier passes through the data of r. If the length or SHA-256 is wrong, it returns an error that wraps ErrDamaged
// instead of io.EOF.
type verifier struct {
	r         io.Reader
	hash      hash.Hash
	sum       []byte
	remaining int64
}

func newVerifier(r io.Reader, sum []byte, size int64) *verifier {
	return &verifier{r: r, hash: sha256.New(), sum: sum, remaining: size}
}

func (v *verifier) Read(p []byte) (int, error) {
	n, err := v.r.Read(p)
	v.hash.Write(p[:n])
	v.remaining -= int64(n)
	switch {
	case v.remaining < 0:
		return 0, fmt.Errorf("%w: longer than expected", ErrDamaged)
	case err == io.EOF && v.remaining > 0:
		return 0, fmt.Errorf("%w: %d bytes shorter than expected", ErrDamaged, v.remaining)
	case err == io.EOF && !bytes.Equal(v.hash.Sum(nil), v.sum):
		return 0, fmt.Errorf("%w: SHA-256 is %x, expected %x", ErrDamaged, v.hash.Sum(nil), v.sum)
	}
	return n, err
}
