package checkpoint

import (
	"context"
	"io"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// Verify reads a whole checkpoint, one object at a time. The error wraps ErrUnusable if a part of it
// is missing or corrupt.
func Verify(ctx context.Context, store *blob.Store, p Point) error {
	m, err := Load(ctx, store, p.Key())
	if err != nil {
		return err
	}
	trees, err := m.Trees(ctx, store)
	if err != nil {
		return err
	}
	objects := make(map[gang.Artifact]bool)
	for _, f := range Files(trees) {
		if f.SHA256 != "" { // directories and links have no content
			objects[gang.Artifact{Key: f.key(p), SHA256: f.SHA256, Bytes: f.Bytes}] = true
		}
	}
	for object := range objects { // check the sizes first, which finds most damage without reading any content
		stored, err := store.Stat(ctx, object.Key)
		if err == nil && stored.Bytes != object.Bytes {
			err = blob.ErrDamaged
		}
		if err != nil {
			return fetchError(object.Key, err)
		}
	}
	for object := range objects {
		if err := store.Fetch(ctx, object, io.Discard); err != nil {
			return fetchError(object.Key, err)
		}
	}
	return nil
}
