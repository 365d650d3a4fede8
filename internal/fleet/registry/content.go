package registry

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

// parallelRequests limits the concurrent lookups or deletions in the blob store.
const parallelRequests = 32

// contentStore publishes versions and collects their garbage. Only one of these operations runs at a time, so that no
// piece is deleted between the check that it exists and the publication.
type contentStore struct {
	cfg   Config
	table *table
	// removed is signaled to start garbage collection.
	removed chan struct{}
	// exclusive is held during a publication or a garbage collection.
	exclusive *semaphore.Weighted
	holds     pieceHolds
	// checkedSizes caches the sizes of the pieces that an interrupted publication has already checked.
	checkedSizes sync.Map
}

func newContentStore(cfg Config, t *table) *contentStore {
	return &contentStore{cfg: cfg, table: t, removed: make(chan struct{}, 1), exclusive: semaphore.NewWeighted(1), holds: pieceHolds{keys: map[string][]any{}}}
}

// publish adds a version with these files to a name. The caller sets the fields of v that describe its origin.
func (c *contentStore) publish(ctx context.Context, name string, v catalog.Version, files []weights.File) (catalog.Version, error) {
	manifest, err := weights.NewManifest(files)
	if err != nil {
		return catalog.Version{}, gang.RefuseField("files", "%v", err)
	}
	data, digest := manifest.Encode()
	v.Digest = digest
	v.Bytes = manifest.Bytes()
	v.Unpacked = manifest.Unpacked()
	v.Files = len(files)
	v.Pushed = time.Now().UnixMilli()
	if err := c.exclusive.Acquire(ctx, 1); err != nil {
		return v, err
	}
	defer c.exclusive.Release(1)
	if err := c.checkPieces(ctx, manifest.Distinct()); err != nil {
		return v, err
	}
	c.checkedSizes.Clear()
	if err := c.putManifest(ctx, data); err != nil {
		return v, err
	}
	return v, c.table.add(name, v)
}

func (c *contentStore) putManifest(ctx context.Context, data []byte) error {
	_, err := c.cfg.Blobs.PutContent(ctx, weights.ManifestPrefix, bytes.NewReader(data), "", "application/json")
	return storeError(err)
}

func (c *contentStore) checkPieces(ctx context.Context, files []weights.File) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelRequests)
	for _, f := range files {
		for i := range f.Pieces {
			group.Go(func() error { return c.checkPiece(ctx, f, i) })
		}
	}
	return group.Wait()
}

func (c *contentStore) checkPiece(ctx context.Context, f weights.File, i int) error {
	_, want := f.Piece(i)
	if known, _ := c.checkedSizes.Load(f.Pieces[i]); known == want || ctx.Err() != nil {
		return ctx.Err()
	}
	size, err := Pieces{c.cfg.Blobs}.PieceSize(ctx, f.Pieces[i])
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		return fmt.Errorf("file %q: %w: push again", f.Path, catalog.ErrMissingPiece)
	case err != nil:
		return err
	case size != want:
		return gang.RefuseField("files", "piece %d of %q has %d bytes, expected %d", i, f.Path, size, want)
	}
	c.checkedSizes.Store(f.Pieces[i], size)
	return nil
}
