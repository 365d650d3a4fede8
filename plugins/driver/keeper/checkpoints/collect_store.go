package checkpoints

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// removalsTimeout limits how long applyRemovals may delay a save.
const removalsTimeout = 2 * time.Second

// upload saves the directories, and fills in shards. A rank that shares another rank's directory gets an empty shard.
func (c *collection) upload(ctx context.Context, shards []*linkpb.Shard) (err error) {
	snapshots := make(map[int]*savedir.Snapshot)
	for _, dir := range c.node.Dirs {
		var snapshot *savedir.Snapshot
		err := c.member.accessor.Do(func() (err error) {
			snapshot, err = dir.Snapshot(c.Step)
			return err
		})
		if err != nil {
			return fmt.Errorf("rank %d: %w", dir.Rank, err)
		}
		defer snapshot.Close()
		snapshots[dir.Rank] = snapshot
	}
	if c.staysLocal() {
		for local := range shards {
			shards[local] = new(linkpb.Shard)
		}
		return c.saveLocally(ctx, snapshots)
	}
	c.unlocked(func() { err = c.store(ctx, snapshots, shards) })
	return err
}

func (c *collection) staysLocal() bool { return c.released.Local && c.member.canSaveLocally() }

func (c *collection) store(ctx context.Context, snapshots map[int]*savedir.Snapshot, shards []*linkpb.Shard) error {
	to, err := blob.Open(ctx, c.Run.GetBlobUrl())
	if err != nil {
		return err
	}
	defer to.Close()
	point := pointOf(c.Run, c.Step)
	pool, err := checkpoint.OpenPool(ctx, to, point)
	if err != nil {
		return err
	}
	stored, err := c.member.putShards(ctx, to, point, pool, snapshots)
	for local, shard := range stored {
		shards[local] = shardOf(shard)
	}
	return err
}

// putShards uploads the snapshots, which are indexed by their directory's first rank. It returns a shard for each local rank.
func (m member) putShards(ctx context.Context, to *blob.Store, point checkpoint.Point, pool *checkpoint.Pool,
	snapshots map[int]*savedir.Snapshot) ([]checkpoint.Shard, error) {
	shards := make([]checkpoint.Shard, m.Ranks)
	group, ctx := errgroup.WithContext(ctx)
	for local := range shards {
		rank := m.First + local
		group.Go(func() (err error) {
			var tree checkpoint.Tree
			if snapshot := snapshots[rank]; snapshot != nil {
				err = m.accessor.Do(func() (err error) { // Upload reads the directory once more
					tree, err = snapshot.Upload(ctx, pool)
					return err
				})
				if err != nil {
					return fmt.Errorf("rank %d: %w", rank, err)
				}
			}
			tree.PathName = m.pathName
			shards[local], err = checkpoint.PutTree(ctx, to, point, rank, tree)
			return err
		})
	}
	return shards, group.Wait()
}

// applyRemovals repeats rank 0's deletions in this member's directory, if the gang has the merged layout. Only rank 0
// rotates old checkpoints, and the last committed checkpoint lists what it has deleted. If this fails, the next
// collection tries again.
func (c *collection) applyRemovals(ctx context.Context) {
	settings := c.member.Settings
	if settings.Layout != gang.LayoutMerged || settings.SharedDir != "" || c.member.First == 0 || c.Last || c.CommittedStep <= c.removalsStep {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, removalsTimeout)
	defer cancel()
	var removed checkpoint.Removals
	var err error
	c.unlocked(func() { removed, err = loadRemovals(ctx, c.Run.GetBlobUrl(), pointOf(c.Run, c.CommittedStep)) })
	if err == nil {
		_, err = c.scan(time.Now())
	}
	if err != nil {
		c.log.Warn("failed to delete what rank 0 has deleted from the checkpoint directory", "error", err)
		return
	}
	c.node.Dirs[0].ApplyRemovals(removed)
	c.removalsStep = c.CommittedStep
}

func loadRemovals(ctx context.Context, blobURL string, p checkpoint.Point) (checkpoint.Removals, error) {
	from, err := blob.Open(ctx, blobURL)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	m, err := checkpoint.Load(ctx, from, p.Key())
	if err != nil {
		return nil, err
	}
	m.Shards = m.Shards[:1]
	trees, err := m.Trees(ctx, from)
	return trees[0].Removed, err
}
