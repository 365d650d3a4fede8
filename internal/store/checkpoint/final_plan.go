package checkpoint

import (
	"context"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/store/blob"
)

// parallelFiles are uploaded at once for each directory.
const parallelFiles = 32

// FinalPlan is a member's part of a final checkpoint while its files are still on the node.
// The keeper makes it when the program has succeeded, and the driver plugin uploads it.
type FinalPlan struct {
	// First and Ranks are the member's ranks, out of World.
	First int `json:"first"`
	Ranks int `json:"ranks"`
	World int `json:"world"`
	// Dirs are the checkpoint directories, by their first rank.
	Dirs map[int]PlannedDir `json:"dirs"`
	// Latest are the contents of the member's latest save, which need no second upload.
	Latest []Content `json:"latest,omitempty"`
}

// PlannedDir is a tree whose new files lack their content.
type PlannedDir struct {
	Tree Tree `json:"tree"`
	// CopyOf has the SHA-256 of the restored files of other ranks that the program may only have touched, by path.
	CopyOf map[string]string `json:"copy_of,omitempty"`
}

// OpenFunc opens a file in the checkpoint directory of a rank.
type OpenFunc func(rank int, path string) (*os.File, error)

// Put stores the part of a member at p. It may be called again.
func (plan FinalPlan) Put(ctx context.Context, to *blob.Store, p Point, member int, open OpenFunc) error {
	pool, err := openFinalPool(ctx, to, p, plan.Latest)
	if err != nil {
		return err
	}
	part := finalPart{World: plan.World}
	for rank := plan.First; rank < plan.First+plan.Ranks; rank++ {
		tree, err := plan.Dirs[rank].putContents(ctx, pool, rank, open)
		if err != nil {
			return fmt.Errorf("rank %d: %w", rank, err)
		}
		shard, err := PutTree(ctx, to, p, rank, tree)
		if err != nil {
			return err
		}
		part.Shards = append(part.Shards, shard)
	}
	return putFinalPart(ctx, to, p, member, part)
}

// putContents returns the complete tree.
func (d PlannedDir) putContents(ctx context.Context, pool *Pool, rank int, open OpenFunc) (Tree, error) {
	files := slices.Clone(d.Tree.Files)
	uploads, ctx := errgroup.WithContext(ctx)
	uploads.SetLimit(parallelFiles)
	for i, f := range files {
		if !f.Mode.IsRegular() || pool.Has(f.Content) {
			continue
		}
		uploads.Go(func() error {
			content, err := open(rank, f.Path)
			if err != nil {
				return err
			}
			defer content.Close()
			files[i].Content, err = pool.Put(ctx, content)
			return err
		})
	}
	if err := uploads.Wait(); err != nil {
		return Tree{}, err
	}
	tree := d.Tree
	tree.Files = nil
	for _, f := range files {
		if f.SHA256 != "" && f.SHA256 == d.CopyOf[f.Path] { // it would hide what its owner has saved since
			tree.Touched = append(tree.Touched, f)
		} else {
			tree.Files = append(tree.Files, f)
		}
	}
	return tree, nil
}
