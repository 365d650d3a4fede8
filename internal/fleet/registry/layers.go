package registry

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"path"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/image"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/store/blob"
)

// layerRetention is how long the finished layers of an unfinished import are kept.
const layerRetention = 24 * time.Hour

// layerImport stores the files of one image. Until the image is published, each downloaded layer has its own
// manifest, with a tombstone that is not yet due. An owner has one import at a time.
type layerImport struct {
	content *contentStore
	imports *importQueue
	job     *importJob
	// unpublished holds the tombstones of the owner's unpublished layers, oldest first.
	unpublished []tombstone
	// unlisted is the last file that was written, if no manifest lists it.
	unlisted weights.File
}

// store stores the image's layers and configuration, and returns the files of the version. The caller must call
// finish, even after an error.
func (l *layerImport) store(ctx context.Context) (files []weights.File, _ error) {
	im := l.job.image
	limit := l.job.pull.Policy.Bytes()
	config, err := im.Config(ctx)
	if err != nil {
		return nil, err
	}
	reused, err := l.reuse(ctx)
	if err != nil {
		return nil, err
	}
	for _, f := range reused {
		files = append(files, f)
		limit -= f.Unpacked
	}
	if limit < 0 {
		return nil, image.TooLarge(l.job.pull, "unpacked")
	}
	for _, layer := range im.Layers {
		if _, found := reused[layer]; found {
			continue
		}
		f, err := l.download(ctx, layer, limit)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
		limit -= f.Unpacked
	}
	w := l.content.newPieceWriter(ctx, l.job, catalog.TenantImageDir+"/"+catalog.ImageConfigFile)
	_, _ = w.Write(gang.Encode(config)) // close returns the error
	l.unlisted, err = w.close()
	return append(files, l.unlisted), err
}

// Write counts downloaded bytes.
func (l *layerImport) Write(p []byte) (int, error) {
	l.job.bytes.Add(int64(len(p)))
	return len(p), nil
}

func (l *layerImport) download(ctx context.Context, layer image.Blob, limit int64) (weights.File, error) {
	w := l.content.newPieceWriter(ctx, l.job, layer.Path())
	unpacked, copyErr := l.imports.copyLayer(ctx, l.job, layer, limit, io.MultiWriter(w, l))
	f, err := w.close()
	err = cmp.Or(err, copyErr)
	if err != nil {
		l.unlisted = f
		return f, err
	}
	f.Unpacked = unpacked
	t, err := l.record(ctx, f, tombstone{Due: time.Now().Add(layerRetention).UnixMilli(), Owner: l.job.pull.Tenant, Layer: layer.SHA256, Bytes: layer.Bytes})
	if t.key != "" {
		l.unpublished = append(l.unpublished, t)
	}
	return f, err
}

// record stores a manifest for a single file. It writes the tombstone first, because a manifest without a tombstone
// would never be deleted.
func (l *layerImport) record(ctx context.Context, f weights.File, t tombstone) (tombstone, error) {
	id := rand.Text() // the manifest lists id as an empty file, so that no two owners get the same manifest
	m, err := weights.NewManifest([]weights.File{f, {Path: id}})
	if err != nil {
		return t, err
	}
	data, digest := m.Encode()
	t.key = tombstonePrefix + id
	t.Schema = gang.SchemaVersion
	t.Digests = []string{digest}
	if err := l.content.table.commit(gang.Batch{{Key: t.key, Value: gang.Encode(t)}}); err != nil {
		return t, err
	}
	return t, l.content.putManifest(ctx, data)
}

func (l *layerImport) needs(t tombstone) bool {
	return slices.Contains(l.job.image.Layers, image.Blob{SHA256: t.Layer, Bytes: t.Bytes})
}

// ownManifests returns the digests of the owner's manifests that may contain the image's layers. It omits the
// manifests of other owners, because knowing a layer's digest does not prove access to it.
func (l *layerImport) ownManifests(ctx context.Context) (digests []string, _ error) {
	tombstones, err := l.content.tombstones(ctx)
	for _, t := range tombstones {
		if !t.isDue() && t.Owner == l.job.pull.Tenant {
			l.unpublished = append(l.unpublished, t)
			if l.needs(t) {
				digests = append(digests, t.Digests...)
			}
		}
	}
	for _, m := range l.content.table.imagesOf(l.job.pull.Tenant) {
		for _, v := range m.Versions {
			if m.Pin(v.Digest).Layered {
				digests = append(digests, v.Digest)
			}
		}
	}
	return digests, err
}

// reuse finds and holds the layers that the owner already has. A layer that has lost pieces is downloaded again.
func (l *layerImport) reuse(ctx context.Context) (map[image.Blob]weights.File, error) {
	digests, err := l.ownManifests(ctx)
	if err != nil {
		return nil, err
	}
	found := make(map[image.Blob]weights.File)
	for _, digest := range digests {
		var m *weights.Manifest
		o, err := l.content.cfg.Blobs.Stat(ctx, weights.ManifestKey(digest))
		if err == nil {
			m, err = l.content.readManifest(ctx, o)
		}
		if errors.Is(err, blob.ErrNotFound) || errors.Is(err, blob.ErrDamaged) {
			continue
		} else if err != nil {
			return nil, err
		}
		for _, f := range m.Files {
			layer := image.Blob{SHA256: path.Base(f.Path), Bytes: f.Bytes}
			if _, done := found[layer]; done || !slices.Contains(l.job.image.Layers, layer) {
				continue
			}
			l.content.holds.add(l.job, func() []string { return f.Pieces })
			if err := l.content.checkPieces(ctx, []weights.File{f}); err == nil {
				found[layer] = f
				l.job.bytes.Add(f.Bytes)
			} else if !errors.Is(err, catalog.ErrMissingPiece) {
				return nil, err
			}
		}
	}
	return found, nil
}

// finish releases the import's data for garbage collection, except for the published version and the owner's newest
// unpublished layers. It keeps those layers up to the size limit of one image.
func (l *layerImport) finish(ctx context.Context, published bool) (err error) {
	c := l.content
	if err := c.exclusive.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.exclusive.Release(1)
	defer mailbox.Notify(c.removed)
	defer c.holds.release(l.job)
	if !published && l.unlisted.Bytes > 0 {
		_, err = l.record(ctx, l.unlisted, tombstone{})
	}
	var manifests []string
	var changes []gang.Batch
	remainingBytes := l.job.pull.Policy.Bytes()
	remainingLayers := image.MaxLayers
	for _, t := range slices.Backward(l.unpublished) {
		if published && l.needs(t) { // the version lists its pieces, so no collection is needed
			manifests = append(manifests, weights.ManifestKey(t.Digests[0]))
			changes = append(changes, gang.Batch{{Key: t.key}})
			continue
		}
		remainingBytes -= t.Bytes
		remainingLayers--
		if remainingBytes < 0 || remainingLayers < 0 {
			t.Due = 0
			changes = append(changes, gang.Batch{{Key: t.key, Value: gang.Encode(t)}})
		}
	}
	if _, err := c.delete(ctx, manifests); err != nil {
		return err
	}
	return errors.Join(err, c.table.commit(changes...))
}
