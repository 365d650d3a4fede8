package blob

import (
	"context"
	"crypto/rand"
	"errors"
)

// idKey holds a random name for a file:// store. The same URL can lead to a different directory
// on each host, so hosts compare these names instead.
const idKey = "store-id"

// ID returns the name of a file:// store. It is empty until EnsureID has been called there, and for
// a bucket, which its URL identifies.
func (s *Store) ID(ctx context.Context) (id string, err error) {
	if _, local := s.creator.(directory); !local {
		return "", nil
	}
	if err = s.ReadManifest(ctx, idKey, &id); errors.Is(err, ErrNotFound) {
		err = nil
	}
	return id, err
}

// EnsureID is like ID, but first names a file:// store that has no name. Concurrent callers get the same one.
func (s *Store) EnsureID(ctx context.Context) (string, error) {
	id, err := s.ID(ctx)
	if _, local := s.creator.(directory); !local || id != "" || err != nil {
		return id, err
	}
	if err := s.Publish(ctx, idKey, rand.Text()); err != nil && !errors.Is(err, ErrAlreadyPublished) {
		return "", err
	}
	return s.ID(ctx)
}
