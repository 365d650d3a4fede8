package checkpoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// parallelFiles is how many files of each directory are uploaded concurrently.
const parallelFiles = 32

// PartPlan describes a member's part of a final checkpoint, or of a local save, while its files are still on the
// node. The keeper creates it when the attempt ends, and the driver plugin uploads it.
type PartPlan struct {
	// First is the member's first rank, Ranks is its number of ranks, and World is the gang's number of ranks.
	First int `json:"first"`
	Ranks int `json:"ranks"`
	World int `json:"world"`
	// Dirs maps the first rank of each checkpoint directory to that directory.
	Dirs map[int]PlannedDir `json:"dirs"`
	// Model is the digest of the weights with which the checkpoint was saved.
	Model string `json:"model,omitempty"`
	// Latest holds the contents of the member's latest save, which a final checkpoint does not upload again.
	Latest []Content `json:"latest,omitempty"`
}

// PlannedDir is a tree whose new files have not been hashed or uploaded yet.
type PlannedDir struct {
	Tree Tree `json:"tree"`
	// CopyOf maps paths to the SHA-256 of files that were restored from other ranks, and that the program may have
	// touched without changing them.
	CopyOf map[string]string `json:"copy_of,omitempty"`
}

// OpenFunc opens a file in the checkpoint directory of a rank.
type OpenFunc func(rank int, path string) (*os.File, error)

// PutFinal stores a member's part of the final checkpoint at p. It is idempotent.
func (plan PartPlan) PutFinal(ctx context.Context, store *blob.Store, p Point, member int, open OpenFunc) error {
	pool, err := openFinalPool(ctx, store, p, plan.Latest)
	if err != nil {
		return err
	}
	trees, err := plan.putContents(ctx, pool, open, func(File, *os.File) error { return nil })
	if err != nil {
		return err
	}
	return plan.PutPart(ctx, store, p, member, trees)
}

// checkFunc checks a file after its upload.
type checkFunc func(File, *os.File) error

// putContents uploads the files that the pool lacks, and returns the completed trees by rank.
func (plan PartPlan) putContents(ctx context.Context, pool *Pool, open OpenFunc, check checkFunc) (map[int]Tree, error) {
	trees := make(map[int]Tree)
	for rank := plan.First; rank < plan.First+plan.Ranks; rank++ {
		tree, err := plan.Dirs[rank].putContents(ctx, pool, rank, open, check)
		if err != nil {
			return nil, fmt.Errorf("rank %d: %w", rank, err)
		}
		trees[rank] = tree
	}
	return trees, nil
}

// PutPart stores a member's complete trees, and then the list of them, from which the leader commits the checkpoint at p.
func (plan PartPlan) PutPart(ctx context.Context, store *blob.Store, p Point, member int, trees map[int]Tree) error {
	part := memberPart{World: plan.World, Model: plan.Model}
	for rank := plan.First; rank < plan.First+plan.Ranks; rank++ {
		shard, err := PutTree(ctx, store, p, rank, trees[rank])
		if err != nil {
			return err
		}
		part.Shards = append(part.Shards, shard)
	}
	return store.Persistent().Replace(ctx, p.memberKey(partName, member), gang.Encode(part), "application/json")
}

// putContents uploads the files that the pool lacks, and returns the completed tree.
func (d PlannedDir) putContents(ctx context.Context, pool *Pool, rank int, open OpenFunc, check checkFunc) (Tree, error) {
	files := slices.Clone(d.Tree.Files)
	uploads, ctx := errgroup.WithContext(ctx)
	uploads.SetLimit(parallelFiles)
	for i, f := range files {
		if !f.Mode.IsRegular() || pool.Has(f.Content) {
			continue
		}
		put := func() error {
			content, err := open(rank, f.Path)
			if err != nil {
				return err
			}
			defer content.Close()
			files[i].Content, err = pool.Put(ctx, content)
			return cmp.Or(check(f, content), err)
		}
		uploads.Go(func() error {
			err := put()
			if errors.Is(err, ErrOverwritten) {
				return put() // try once more, because the node may have made a copy of the file before it was overwritten
			}
			return err
		})
	}
	if err := uploads.Wait(); err != nil {
		return Tree{}, err
	}
	tree := d.Tree
	tree.Files = nil
	for _, f := range files {
		if f.SHA256 != "" && f.SHA256 == d.CopyOf[f.Path] { // omit this unchanged copy, which would hide a newer version saved by the file's owner
			tree.Touched = append(tree.Touched, f)
		} else {
			tree.Files = append(tree.Files, f)
		}
	}
	return tree, nil
}
