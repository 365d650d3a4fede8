package blob

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// maxManifestBytes limits the size of a manifest, which is read into memory whole.
const maxManifestBytes = 1 << 20

// ErrAlreadyPublished is wrapped if different content was already published at a key.
var ErrAlreadyPublished = errors.New("a different result is already published")

// PublishedError reports that a key already holds different content. It wraps ErrAlreadyPublished.
type PublishedError struct {
	Key string
	// Existing is the JSON that was published first.
	Existing []byte
}

func (e *PublishedError) Error() string {
	const shown = 200
	text := string(e.Existing)
	if len(text) > shown {
		text = text[:shown] + ".."
	}
	return fmt.Sprintf("publish %s: %v: %s", e.Key, ErrAlreadyPublished, text)
}

func (e *PublishedError) Unwrap() error { return ErrAlreadyPublished }

// Publish writes manifest as JSON to key, unless the key exists, and returns once the object is durable. It succeeds
// if the key already holds the same content, so a caller that does not know the outcome of an earlier call can repeat
// it. If the key holds different content, it returns a *PublishedError. Transient errors are retried.
func (s *Store) Publish(ctx context.Context, key string, manifest any) error {
	if err := checkKey(key); err != nil {
		return fmt.Errorf("publish: %w", err)
	}
	if strings.HasPrefix(key, gang.ArtifactPrefix) {
		return fmt.Errorf("publish %s: %s is reserved for content-addressed objects: choose another key", key, gang.ArtifactPrefix)
	}
	content, err := json.Marshal(manifest)
	if err != nil {
		return fmt.Errorf("publish %s: encode the manifest: %w", key, err)
	}
	if len(content) > maxManifestBytes {
		return fmt.Errorf("publish %s: the manifest has %d bytes; the limit is %d: store large data as an artifact", key, len(content), maxManifestBytes)
	}
	err = s.mutate(ctx, s.retry.timeout, func(ctx context.Context) error {
		return s.backend.create(ctx, key, bytes.NewReader(content), "application/json")
	})
	if !errors.Is(err, errExists) {
		if err != nil {
			return s.wrapError("publish", key, err)
		}
		return nil
	}
	// The existing object may be our own, from an attempt whose response was lost.
	existing, err := s.readManifestBytes(ctx, key)
	if err != nil {
		return err
	}
	if !bytes.Equal(existing, content) {
		return &PublishedError{Key: key, Existing: existing}
	}
	return nil
}

// ReadManifest decodes the manifest at key; the error wraps ErrNotFound if
// none was published.
func (s *Store) ReadManifest(ctx context.Context, key string, into any) error {
	content, err := s.readManifestBytes(ctx, key)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(content, into); err != nil {
		return fmt.Errorf("read manifest %s in %s: %w: %w", key, s.url, ErrDamaged, err)
	}
	return nil
}

func (s *Store) readManifestBytes(ctx context.Context, key string) ([]byte, error) {
	if err := checkKey(key); err != nil {
		return nil, fmt.Errorf("read manifest: %w", err)
	}
	if d, isDirectory := s.backend.(directory); isDirectory {
		if content, err := runBounded(ctx, s, 0, func(context.Context) ([]byte, error) { return d.readSmall(key), nil }); err != nil {
			return nil, s.wrapError("read manifest", key, err)
		} else if content != nil {
			return content, nil
		}
	}
	content, err := query(ctx, s, s.retry.timeout, func(ctx context.Context) ([]byte, error) {
		r, err := s.bucket.NewReader(ctx, key, nil)
		if err != nil {
			return nil, err
		}
		defer r.Close()
		if r.Size() > maxManifestBytes {
			return nil, permanent(fmt.Errorf("%w: the manifest limit is %d bytes, got %d", ErrDamaged, maxManifestBytes, r.Size()))
		}
		return io.ReadAll(r)
	})
	if err != nil {
		return nil, s.wrapError("read manifest", key, err)
	}
	return content, nil
}
