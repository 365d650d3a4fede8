package blob

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"gocloud.dev/gcerrors"
)

// maxListed is the maximum number of objects that one call lists or removes.
const maxListed = 100_000

// Keys returns the sorted keys below a prefix that ends with a '/'.
func (s *Store) Keys(ctx context.Context, prefix string) ([]string, error) {
	keys, err := s.First(ctx, prefix, maxListed+1)
	if len(keys) > maxListed {
		err = s.wrapError("list", prefix, fmt.Errorf("more than %d objects under the prefix", maxListed))
	}
	if err != nil {
		return nil, err
	}
	return keys, nil
}

// First returns the first n keys, in sorted order, below a prefix that ends with a '/'.
func (s *Store) First(ctx context.Context, prefix string, n int) ([]string, error) {
	return s.list(ctx, prefix, "", n)
}

// list returns up to n keys below a prefix. If delimiter is not empty, keys are truncated after it.
func (s *Store) list(ctx context.Context, prefix, delimiter string, n int) ([]string, error) {
	var keys []string
	err := s.walk(ctx, prefix, delimiter, n, func(o Object) error {
		keys = append(keys, o.Key)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return keys, nil
}

// Folders returns the direct children of a prefix that ends with a '/', sorted. Each key is truncated after the first
// '/' that follows the prefix, and duplicates are dropped.
func (s *Store) Folders(ctx context.Context, prefix string) ([]string, error) {
	return s.list(ctx, prefix, "/", maxListed)
}

// Remove deletes objects. A missing object is not an error.
func (s *Store) Remove(ctx context.Context, keys ...string) error {
	for _, key := range keys {
		if err := checkKey(key); err != nil {
			return err
		}
		err := s.mutate(ctx, s.retry.timeout, func(ctx context.Context) error {
			if d, isDirectory := s.backend.(directory); isDirectory {
				defer d.removeEmptyParents(key)
				return d.change(ctx, func() error { return s.bucket.Delete(ctx, key) })
			}
			return s.bucket.Delete(ctx, key)
		})
		if err != nil && gcerrors.Code(err) != gcerrors.NotFound {
			return s.wrapError("remove", key, err)
		}
	}
	return nil
}

// Tidy removes the empty folders that crashed writers left below a prefix that ends with a '/'. It does nothing in an
// object store, which has no folders.
func (s *Store) Tidy(ctx context.Context, prefix string) error {
	if err := checkKey(strings.TrimSuffix(prefix, "/")); err != nil || !strings.HasSuffix(prefix, "/") {
		return errors.Join(fmt.Errorf("clean up %q in %s: the prefix must be a valid key followed by '/'", prefix, s.url), err)
	}
	if d, isDirectory := s.backend.(directory); isDirectory {
		return s.attemptOnly(ctx, 0, func(context.Context) error {
			d.removeEmptyDirs(prefix)
			return nil
		})
	}
	return nil
}
