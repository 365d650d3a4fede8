package registry

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"path"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	tombstonePrefix = "removed-models/"
	collectInterval = 6 * time.Hour
	// abandonedAfter is how long an interrupted push can be resumed.
	abandonedAfter = 7 * 24 * time.Hour
)

// tombstone is a Consul record that lists removed versions until their files are deleted. A manifest is deleted only
// if a tombstone lists it, so restoring an old Consul snapshot loses no weights.
type tombstone struct {
	Schema  int      `json:"v"`
	Digests []string `json:"digests"`

	// The remaining fields describe a layer of an unpublished image, which is kept until Due.
	Due   int64  `json:"due_ms,omitempty"`
	Owner string `json:"owner,omitempty"`
	Layer string `json:"layer,omitempty"`
	Bytes int64  `json:"bytes,omitempty"`

	key string
}

func (t tombstone) isDue() bool { return t.Due <= time.Now().UnixMilli() }

// tombstones returns all tombstones, in the order in which they become due.
func (c *contentStore) tombstones(ctx context.Context) (all []tombstone, _ error) {
	records, err := c.cfg.Load(ctx, tombstonePrefix)
	for key, value := range records {
		t := tombstone{key: key}
		if err := gang.Decode(key, value, &t, func(string) error { return nil }); err != nil || len(t.Digests) == 0 {
			c.cfg.Log.Error("skipping a corrupt record", "key", key, "error", err)
			continue
		}
		all = append(all, t)
	}
	slices.SortFunc(all, func(a, b tombstone) int { return cmp.Compare(a.Due, b.Due) })
	return all, err
}

func tombstoneOf(pins gang.Pins) gang.Change {
	t := tombstone{Schema: gang.SchemaVersion}
	for _, pin := range pins {
		t.Digests = append(t.Digests, pin.Digest)
	}
	return gang.Change{Key: tombstonePrefix + rand.Text(), Value: gang.Encode(t)}
}

// run collects garbage periodically, and whenever tombstones are due.
func (c *contentStore) run(ctx context.Context) {
	for intervalElapsed := false; ; {
		tombstones, err := c.tombstones(ctx)
		tombstones = slices.DeleteFunc(tombstones, func(t tombstone) bool { return !t.isDue() })
		if err == nil && (intervalElapsed || len(tombstones) > 0) {
			err = c.collect(ctx, tombstones)
		}
		if err != nil && ctx.Err() == nil {
			c.cfg.Log.Warn("failed to delete unused model files", "error", err, "retry_in", collectInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-c.removed:
			intervalElapsed = false
		case <-time.After(collectInterval):
			intervalElapsed = true
		}
	}
}

// collect deletes pieces, then manifests, then tombstones, so the next leader can finish the job.
func (c *contentStore) collect(ctx context.Context, tombstones []tombstone) error {
	if len(c.table.corrupt) > 0 {
		return errors.New("a corrupt model record may refer to them")
	}
	if err := c.exclusive.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.exclusive.Release(1)
	c.checkedSizes.Clear()
	var manifests []string
	var tombstoneDeletions []gang.Batch
	models := c.table.list()
	for _, t := range tombstones {
		for _, digest := range t.Digests {
			if !slices.ContainsFunc(models, func(m catalog.Model) bool { return m.Has(digest) }) {
				manifests = append(manifests, weights.ManifestKey(digest))
			}
		}
		tombstoneDeletions = append(tombstoneDeletions, gang.Batch{{Key: t.key}})
	}
	pieces, err := c.unusedPieces(ctx, manifests)
	if err != nil {
		return err
	}
	for _, keys := range [][]string{pieces, manifests} {
		if deleted, err := c.delete(ctx, keys); err != nil || deleted < len(keys) {
			return err // a running import protects the remaining keys, and starts another collection when it ends
		}
	}
	return c.table.commit(tombstoneDeletions...)
}

// unusedPieces returns the keys of the pieces to delete: those that only the removed manifests list, and those that
// no manifest lists and that are older than abandonedAfter.
func (c *contentStore) unusedPieces(ctx context.Context, removed []string) (keys []string, err error) {
	needed := make(map[string]bool)
	err = c.cfg.Blobs.Walk(ctx, weights.ManifestPrefix, func(o blob.Object) error {
		keep := !slices.Contains(removed, o.Key)
		m, err := c.readManifest(ctx, o)
		if errors.Is(err, blob.ErrDamaged) && !keep {
			return nil // its pieces are unlisted, so they are deleted after abandonedAfter
		} else if err != nil {
			return err
		}
		for _, f := range m.Files {
			for _, sum := range f.Pieces {
				needed[sum] = needed[sum] || keep
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	err = c.cfg.Blobs.Walk(ctx, weights.PiecePrefix, func(o blob.Object) error {
		if keep, listed := needed[path.Base(o.Key)]; !keep && (listed || time.Since(o.Modified) > abandonedAfter) {
			keys = append(keys, o.Key)
		}
		return nil
	})
	return keys, err
}

func (c *contentStore) readManifest(ctx context.Context, o blob.Object) (*weights.Manifest, error) {
	var data bytes.Buffer
	stored := gang.Artifact{Key: o.Key, SHA256: path.Base(o.Key), Bytes: min(o.Bytes, weights.MaxManifestBytes)}
	if err := c.cfg.Blobs.Fetch(ctx, stored, &data); err != nil {
		return nil, err
	}
	return weights.Decode(data.Bytes())
}

// delete removes objects from the blob store, except for the pieces that an import protects. It confirms the
// leadership before each group, because the next leader may publish these objects again.
func (c *contentStore) delete(ctx context.Context, keys []string) (deleted int, _ error) {
	for chunk := range slices.Chunk(keys, parallelRequests) {
		err := c.holds.withUnheld(chunk, func(keys []string) error {
			if err := c.table.commit(); err != nil {
				return err
			}
			var group errgroup.Group
			for _, key := range keys {
				group.Go(func() error { return c.cfg.Blobs.Remove(ctx, key) })
			}
			deleted += len(keys)
			return group.Wait()
		})
		if err != nil {
			return 0, err
		}
	}
	return deleted, nil
}
