package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// finalStep is greater than any real step, so that no commit of the same attempt prunes the final checkpoint.
const finalStep = 999_999_999

// FinalPoint returns the point of an attempt's final checkpoint, which holds the checkpoint directory as the program
// left it on success.
func FinalPoint(id gang.ID, attempt int) Point { return Point{id, attempt, finalStep} }

// partName is the name of the object that lists a member's shards.
const partName = "member-%d.json"

// openFinalPool returns the pool for a member's part of the final checkpoint at p.
//
// Member 0 may still be committing another checkpoint. Afterwards it prunes all contents that this other checkpoint
// does not refer to. The final checkpoint therefore reuses only the contents of the member's latest save, and stores
// new contents in its own folder.
func openFinalPool(ctx context.Context, store *blob.Store, p Point, latest []Content) (*Pool, error) {
	final := &Pool{store: store, point: p, sizes: make(map[string]int64), reusable: make(map[string]Content)}
	if len(latest) == 0 {
		return final, nil
	}
	all, err := OpenPool(ctx, store, p)
	if err != nil {
		return nil, err
	}
	for _, c := range latest {
		if all.Has(c) {
			final.sizes[c.key(p)] = c.Bytes
			final.reusable[c.SHA256] = c
		}
	}
	return final, nil
}

// putFinal implements Put for a final checkpoint. It also reuses the content of a file that the program has renamed
// or copied since its latest save.
func (p *Pool) putFinal(ctx context.Context, content io.ReadSeeker) (Content, error) {
	var isReusable func(sha256 string) bool // if this stays nil, the store can hash the content while it writes
	if len(p.reusable) > 0 {
		isReusable = func(sha256 string) bool {
			_, reusable := p.reusable[sha256]
			return reusable
		}
	}
	a, err := p.store.Persistent().PutContentUnless(ctx, isReusable, p.point.folder(), content, extension, "application/octet-stream")
	if stored, reused := p.reusable[a.SHA256]; reused {
		return stored, err
	}
	return Content{SHA256: a.SHA256, Bytes: a.Bytes}, err
}

// memberPart is one member's part of a final checkpoint or a local save. Members finish their uploads at
// different times, so none of them can commit it.
type memberPart struct {
	// World is the total number of ranks in the gang.
	World  int     `json:"world"`
	Model  string  `json:"model,omitempty"`
	Shards []Shard `json:"shards"`
}

// CommitFinal commits the final checkpoint from the parts that the given members have stored, and returns f with its
// size set. It returns nil if the parts contain no file. The error wraps blob.ErrNotFound if an object is missing. It
// is idempotent.
func CommitFinal(ctx context.Context, store *blob.Store, id gang.ID, f gang.FinalCheckpoint, members []int) (*gang.FinalCheckpoint, error) {
	m := Manifest{Gang: id, Saved: f.Saved()}
	m.Step = finalStep
	all, err := joinParts(ctx, store, m.Point(), members)
	if err != nil {
		return nil, err
	}
	m.Shards = all.Shards
	slices.SortFunc(m.Shards, byRank)
	if err := m.check(); err != nil {
		return nil, err
	}
	trees, err := m.Trees(ctx, store)
	if err != nil {
		return nil, err
	}
	dir, _ := combine(trees)
	hasFiles := false
	for _, file := range dir {
		hasFiles = hasFiles || !file.Mode.IsDir()
		f.Bytes += file.Bytes
	}
	f.Shared = slices.ContainsFunc(trees, func(t Tree) bool { return t.External })
	if !hasFiles && !f.Shared {
		return nil, nil
	}
	if err := checkStored(ctx, store, m.Point(), Files(trees)); err != nil {
		return nil, err
	}
	if err := m.addEmptyShards(ctx, store, all.World); err != nil {
		return nil, err
	}
	err = store.Publish(ctx, m.Point().Key(), m)
	if _, exists := errors.AsType[*blob.PublishedError](err); err != nil && !exists {
		return nil, err
	}
	return &f, nil
}

// joinParts reads the members' parts of the checkpoint at p, and combines them into one.
func joinParts(ctx context.Context, store *blob.Store, p Point, members []int) (all memberPart, err error) {
	parts := make([]memberPart, len(members))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelTransfers)
	for i, member := range members {
		group.Go(func() error { return store.ReadManifest(ctx, p.memberKey(partName, member), &parts[i]) })
	}
	if err := group.Wait(); err != nil {
		return all, err
	}
	for _, part := range parts {
		all.World = min(part.World, gang.MaxGPUs)
		all.Model = part.Model
		all.Shards = append(all.Shards, part.Shards...)
	}
	return all, nil
}

// addEmptyShards adds empty shards for the members that stored no part, and sorts the shards by rank, as a restore expects.
func (m *Manifest) addEmptyShards(ctx context.Context, store *blob.Store, world int) error {
	present := make(map[int]bool)
	for _, s := range m.Shards {
		present[s.Rank] = true
	}
	if len(present) < world {
		empty, err := PutTree(ctx, store, m.Point(), 0, Tree{})
		if err != nil {
			return err
		}
		for rank := range world {
			if !present[rank] {
				empty.Rank = rank
				m.Shards = append(m.Shards, empty)
			}
		}
	}
	slices.SortFunc(m.Shards, byRank)
	return nil
}

func byRank(a, b Shard) int { return a.Rank - b.Rank }

// checkStored fails unless the store has the contents of the files of the checkpoint at p.
func checkStored(ctx context.Context, store *blob.Store, p Point, files []File) error {
	sizes := make(map[string]int64)
	err := store.Walk(ctx, gangPrefix(p.Gang), func(o blob.Object) error {
		sizes[o.Key] = o.Bytes
		return nil
	})
	if err != nil {
		return err
	}
	for _, f := range files {
		if size, exists := sizes[f.key(p)]; f.Mode.IsRegular() && (!exists || size != f.Bytes) {
			return fmt.Errorf("%s of rank %d: %w", f.Path, f.Rank, blob.ErrNotFound)
		}
	}
	return nil
}

// PruneToFinal deletes all checkpoints of a gang except the final checkpoint of the given attempt and any
// uncommitted final parts.
func PruneToFinal(ctx context.Context, store *blob.Store, id gang.ID, attempt int) error {
	final := FinalPoint(id, attempt)
	others := func(l listing, p Point) bool { return p != final && !l.isUncommittedFinal(p) }
	return remove(ctx, store, id, others, func(l listing) error {
		if len(l.committed) == 0 {
			return nil // the final checkpoint has expired meanwhile, and that expiry deletes the pool
		}
		return prunePool(ctx, store, final, l)
	})
}
