package checkpoint

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// Pool holds the file contents of all directory checkpoints of a gang, so that an unchanged file is uploaded once.
// Each attempt uploads to its own folder. An attempt refers to an earlier attempt's object only after it has
// downloaded and verified that object.
type Pool struct {
	store *blob.Store
	point Point
	// sizes maps the keys that existed when the pool was opened to their sizes.
	sizes map[string]int64
	// reusable is nil unless the pool is for a final checkpoint. In that case it holds the only contents that may be
	// reused, keyed by SHA-256.
	reusable map[string]Content
}

func poolPrefix(id gang.ID) string { return gangPrefix(id) + "files/" }

func poolFolder(id gang.ID, attempt int) string {
	return fmt.Sprintf("%s%06d/", poolPrefix(id), attempt)
}

// key returns the key of the content in the checkpoint at p.
func (c Content) key(p Point) string {
	if c.Attempt == 0 {
		return p.folder() + c.SHA256 + extension
	}
	return poolFolder(p.Gang, c.Attempt) + c.SHA256 + extension
}

// OpenPool lists the pool for the checkpoint at p.
func OpenPool(ctx context.Context, store *blob.Store, p Point) (*Pool, error) {
	pool := &Pool{store: store, point: p, sizes: make(map[string]int64)}
	err := store.Walk(ctx, poolPrefix(p.Gang), func(o blob.Object) error {
		pool.sizes[o.Key] = o.Bytes
		return nil
	})
	return pool, err
}

// Has reports whether the content was stored when the pool was opened.
func (p *Pool) Has(c Content) bool {
	size, exists := p.sizes[c.key(p.point)]
	return exists && size == c.Bytes
}

// Put stores content in the pool, and returns once it is durable.
func (p *Pool) Put(ctx context.Context, content io.ReadSeeker) (Content, error) {
	if p.reusable != nil {
		return p.putFinal(ctx, content)
	}
	a, err := p.store.Persistent().PutContent(ctx, poolFolder(p.point.Gang, p.point.Attempt), content, extension, "application/octet-stream")
	return Content{SHA256: a.SHA256, Bytes: a.Bytes, Attempt: p.point.Attempt}, err
}

// pooledTrees returns the trees of the shards that can refer to the pool.
func (m Manifest) pooledTrees(ctx context.Context, store *blob.Store) ([]Tree, error) {
	m.Shards = slices.DeleteFunc(slices.Clone(m.Shards), func(s Shard) bool { return !s.isTree() })
	return m.Trees(ctx, store)
}

// unrestorableError is the reason why the shards cannot become a checkpoint.
type unrestorableError string

func (e unrestorableError) Error() string { return string(e) }

// checkRestorable fails if the checkpoint is too large for one directory, or refers to a missing object. An object
// can be missing after a failover, because the previous commit may have pruned what a member uploaded for this one.
func (m Manifest) checkRestorable(ctx context.Context, store *blob.Store) error {
	trees, err := m.pooledTrees(ctx, store)
	if err != nil || len(trees) == 0 {
		return err
	}
	files := Files(trees)
	if IsMerged(trees) && len(Merge(trees, files)) > MaxEntries {
		return unrestorableError(fmt.Sprintf("the nodes have more than %d files together; delete old checkpoints", MaxEntries))
	}
	pool, err := OpenPool(ctx, store, m.Point())
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(files, func(f File) bool { return f.Attempt != 0 && !pool.Has(f.Content) }); i >= 0 {
		return unrestorableError(fmt.Sprintf("%s of rank %d is missing from the blob store; the next save uploads it again", files[i].Path, files[i].Rank))
	}
	return nil
}

// prunePool deletes the pool's objects that no checkpoint in the listing refers to. It leaves the objects of attempts
// after newest.Attempt.
func prunePool(ctx context.Context, store *blob.Store, newest Point, l listing) error {
	if !slices.Contains(l.committed, newest) {
		return fmt.Errorf("the store does not list %s", newest.Key())
	}
	pool, err := OpenPool(ctx, store, newest)
	if err != nil {
		return err
	}
	for _, p := range l.committed {
		m, err := Load(ctx, store, p.Key())
		if err != nil {
			return err
		}
		trees, err := m.pooledTrees(ctx, store)
		if err != nil {
			return err
		}
		for _, f := range Files(trees) {
			delete(pool.sizes, f.key(p))
		}
	}
	parts, err := l.uncommittedFinalParts(ctx, store)
	if err != nil {
		return err
	}
	for _, part := range parts {
		delete(pool.sizes, part.Key)
	}
	laterAttempts := poolFolder(newest.Gang, newest.Attempt+1)
	maps.DeleteFunc(pool.sizes, func(key string, _ int64) bool { return key >= laterAttempts })
	return pool.removeAll(ctx)
}

// removeAll deletes the listed objects.
func (p *Pool) removeAll(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelTransfers)
	for key := range p.sizes {
		group.Go(func() error { return p.store.Remove(ctx, key) })
	}
	return group.Wait()
}
