package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// maxListBytes limits the total size of the trees that an agent reads for one request.
const maxListBytes = 64 << 20

// contentKey matches the key of a file's content. Its groups are the pool's prefix, the checkpoint's folder and the digest.
var contentKey = regexp.MustCompile(`^(?:(.+/files/)\d+/|(.+/))([0-9a-f]{64})\.state$`)

// Reader serves the files of directory checkpoints to users. Its errors wrap gang.ErrNotDownloadable unless the store
// has failed.
type Reader struct {
	Store *blob.Store
	// SharedDir returns a template's checkpoint_dir, or "" if that is unknown.
	SharedDir func(ctx context.Context, template string) string
}

// List returns the newest checkpoint of g, which must have one, as one directory sorted by path.
// If perRank is true, the files of each rank are below rank-N.
func (r Reader) List(ctx context.Context, g *gang.Record) (files []client.CheckpointFile, perRank bool, err error) {
	m, err := r.load(ctx, Locate(g.ID, g.Checkpoints()[0]))
	if err != nil {
		return nil, false, err
	}
	trees, err := r.trees(ctx, m)
	if err != nil {
		return nil, false, downloadError(err)
	}
	if slices.ContainsFunc(trees, func(t Tree) bool { return t.External }) {
		return nil, false, fmt.Errorf("%w: it is on a shared file system; copy it from %s, in the checkpoint_dir of template %q",
			gang.ErrNotDownloadable, path.Join(r.SharedDir(ctx, g.Template), string(m.Gang), "checkpoint"), g.Template)
	}
	dir, perRank := combine(trees)
	return describeFiles(m.Point(), dir), perRank, nil
}

// Open opens the content at a key that List has returned for g, and returns its SHA-256. It accepts only the keys of
// files that g has saved or inherited.
func (r Reader) Open(ctx context.Context, g *gang.Record, key string) (_ io.ReadSeekCloser, sha256 string, err error) {
	match := contentKey.FindStringSubmatch(key)
	saved := g.Checkpoints()
	i := slices.IndexFunc(saved, func(s gang.Saved) bool {
		p := Locate(g.ID, s)
		return match != nil && (match[1] == poolPrefix(p.Gang) || match[2] == p.folder())
	})
	if i < 0 {
		return nil, "", fmt.Errorf("%w: no current checkpoint has the key %q", gang.ErrNotDownloadable, key)
	}
	if match[2] != "" && !saved[i].Final { // a checkpoint's own folder may hold a runner's shards instead
		if _, err := r.load(ctx, Locate(g.ID, saved[i])); err != nil {
			return nil, "", err
		}
	}
	body, err := r.Store.Open(ctx, key)
	return body, match[3], downloadError(fetchError(key, err))
}

// load returns the manifest of a directory checkpoint.
func (r Reader) load(ctx context.Context, p Point) (Manifest, error) {
	m, err := Load(ctx, r.Store, p.Key())
	if err == nil && slices.ContainsFunc(m.Shards, Shard.isRunnerState) {
		return m, fmt.Errorf("%w: it was saved through the runner protocol, and is not a directory", gang.ErrNotDownloadable)
	}
	return m, downloadError(err)
}

// trees is like Manifest.Trees, but enforces maxListBytes.
func (r Reader) trees(ctx context.Context, m Manifest) ([]Tree, error) {
	var size int64
	for _, s := range m.Shards {
		if s.isIndex() {
			size += s.Bytes
		}
	}
	if size > maxListBytes {
		return nil, fmt.Errorf("%w: its lists of files exceed %d MiB; keep fewer files", gang.ErrNotDownloadable, maxListBytes>>20)
	}
	return m.Trees(ctx, r.Store)
}

func downloadError(err error) error {
	if errors.Is(err, ErrUnusable) {
		return fmt.Errorf("%w: %w", gang.ErrNotDownloadable, err)
	}
	return err
}
