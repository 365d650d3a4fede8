package blob

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	gocloud "gocloud.dev/blob"
	"golang.org/x/sync/errgroup"
)

// Mark creates empty marker objects, and returns once all are durable. It is idempotent.
func (s *Store) Mark(ctx context.Context, keys ...string) error {
	for _, key := range keys {
		if err := checkKey(key); err != nil {
			return err
		}
	}
	var writes errgroup.Group
	write := func(key string, try func(context.Context) error) {
		writes.Go(func() error {
			if err := s.mutate(ctx, s.retry.timeout, try); err != nil {
				return s.wrapError("write", key, err)
			}
			return nil
		})
	}
	if d, isDirectory := s.backend.(directory); isDirectory && len(keys) > 0 {
		write(keys[0], func(ctx context.Context) error { return d.mark(ctx, keys) })
		return writes.Wait()
	}
	for _, key := range keys {
		write(key, func(ctx context.Context) error {
			return s.bucket.WriteAll(ctx, key, nil, &gocloud.WriterOptions{ContentType: "application/octet-stream"})
		})
	}
	return writes.Wait()
}

// mark links all keys to one empty file, and syncs each directory once.
func (d directory) mark(ctx context.Context, keys []string) error {
	partial, err := d.writePartial(ctx, bytes.NewReader(nil))
	if err != nil {
		return err
	}
	defer os.Remove(partial)
	folders := map[string]bool{".": true}
	for _, key := range keys {
		if err := d.hardLink(ctx, partial, filepath.Join(d.root, filepath.FromSlash(key))); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		for folder := path.Dir(key); !folders[folder]; folder = path.Dir(folder) {
			folders[folder] = true
		}
	}
	for folder := range folders {
		if err := syncDir(filepath.Join(d.root, filepath.FromSlash(folder))); err != nil {
			return err
		}
	}
	return nil
}
