package blob

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"gocloud.dev/gcerrors"
)

// maxListed bounds what one call lists or removes.
const maxListed = 100_000

// Keys lists what lies below a prefix that ends with a '/', in the order of the
// keys.
func (s *Store) Keys(ctx context.Context, prefix string) ([]string, error) {
	keys, err := s.First(ctx, prefix, maxListed+1)
	if len(keys) > maxListed {
		err = s.failed("list", prefix, fmt.Errorf("more than %d objects under the prefix", maxListed))
	}
	if err != nil {
		return nil, err
	}
	return keys, nil
}

// First lists the first n keys below a prefix that ends with a '/', in their order.
func (s *Store) First(ctx context.Context, prefix string, n int) ([]string, error) {
	return s.list(ctx, prefix, "", n)
}

// list has keys end after the delimiter, if there is one.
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

// Folders lists the first parts of the keys below a prefix that ends with a '/', each
// once, in their order.
func (s *Store) Folders(ctx context.Context, prefix string) ([]string, error) {
	return s.list(ctx, prefix, "/", maxListed)
}

// Remove deletes objects; one that is gone already is no fault.
func (s *Store) Remove(ctx context.Context, keys ...string) error {
	for _, key := range keys {
		if err := checkKey(key); err != nil {
			return err
		}
		err := s.mutate(ctx, s.retry.patience, func(ctx context.Context) error {
			if d, local := s.creator.(directory); local {
				defer d.tidy(key)
				return d.change(ctx, func() error { return s.bucket.Delete(ctx, key) })
			}
			return s.bucket.Delete(ctx, key)
		})
		if err != nil && gcerrors.Code(err) != gcerrors.NotFound {
			return s.failed("remove", key, err)
		}
	}
	return nil
}

// Tidy removes what writers that died left below a prefix that ends with a '/', where no
// object lies: folders of a directory. An object store has none.
func (s *Store) Tidy(ctx context.Context, prefix string) error {
	if err := checkKey(strings.TrimSuffix(prefix, "/")); err != nil || !strings.HasSuffix(prefix, "/") {
		return errors.Join(fmt.Errorf("clean up %q in %s: the prefix must be a valid key followed by '/'", prefix, s.url), err)
	}
	if d, is := s.creator.(directory); is {
		return s.once(ctx, 0, func(context.Context) error {
			d.tidyBelow(prefix)
			return nil
		})
	}
	return nil
}
