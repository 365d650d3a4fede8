package blob

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	gocloud "gocloud.dev/blob"
)

// Replace atomically writes a small object, whether or not the key exists. A key must have a single
// writer. In a directory, a power failure may bring back the previous content.
func (s *Store) Replace(ctx context.Context, key string, content []byte, contentType string) error {
	if err := checkKey(key); err != nil {
		return err
	}
	err := s.mutate(ctx, s.retry.timeout, func(ctx context.Context) error {
		if d, ok := s.backend.(directory); ok {
			return d.replace(ctx, key, content)
		}
		return s.bucket.WriteAll(ctx, key, content, &gocloud.WriterOptions{ContentType: contentType})
	})
	if err != nil {
		return s.wrapError("write", key, err)
	}
	return nil
}

func (d directory) replace(ctx context.Context, key string, content []byte) error {
	partial, err := d.writePartial(ctx, bytes.NewReader(content))
	if err != nil {
		return err
	}
	defer os.Remove(partial)
	name := filepath.Join(d.root, filepath.FromSlash(key))
	err = d.hardLink(ctx, partial, name)
	if errors.Is(err, fs.ErrExist) {
		return d.change(ctx, func() error { return os.Rename(partial, name) })
	}
	return err
}

// ReadRange returns up to length bytes of one version of an object, starting at offset. The error
// wraps ErrNotFound if the object does not exist.
func (s *Store) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	content, err := query(ctx, s, s.retry.timeout, func(ctx context.Context) ([]byte, error) {
		r, err := s.bucket.NewRangeReader(ctx, key, offset, length, nil)
		if err != nil {
			return nil, err
		}
		defer r.Close()
		return io.ReadAll(r)
	})
	if err != nil {
		return nil, s.wrapError("read", key, err)
	}
	return content, nil
}
