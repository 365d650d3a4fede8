package checkpoints

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// StoreFinal uploads the member's part of the final checkpoint, once the ranks have succeeded and their
// processes are gone. It reports whether there is one: empty directories cost no request to the store.
// The error wraps dirtar.ErrInvalid if another attempt would fail in the same way.
func (u *Uploader) StoreFinal(ctx context.Context) (stored bool, err error) {
	c := u.dirs.Load()
	if c == nil || !c.member.run.GetKeepFinalCheckpoint() {
		return false, nil
	}
	c.stopWatching()
	c.collecting.Lock()
	defer c.collecting.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()

	snapshots := make(map[int]*savedir.Snapshot)
	defer func() {
		for _, snapshot := range snapshots {
			snapshot.Close()
		}
	}()
	err = c.member.accessor.Do(func() error { return c.takeFinalSnapshots(snapshots) })
	if err != nil && c.member.Settings.SharedDir != "" { // the files stay where they are
		u.Log.Warn("failed to read the checkpoint_dir after a success", "error", err)
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf(`%w: cannot keep the final state of %s (set the checkpoint's retain to "0s" to discard it): %w`,
			dirtar.ErrInvalid, EnvDir, err)
	}
	hasFiles := func(s *savedir.Snapshot) bool { return !s.Empty() }
	if !slices.ContainsFunc(slices.Collect(maps.Values(snapshots)), hasFiles) {
		return false, nil
	}
	if err := c.storeFinal(ctx, snapshots); err != nil {
		return false, fmt.Errorf("store the final state of %s: %w", EnvDir, err)
	}
	return true, nil
}

// takeFinalSnapshots adds a snapshot of each directory, by its first rank.
func (c *Dirs) takeFinalSnapshots(snapshots map[int]*savedir.Snapshot) error {
	for _, dir := range c.node.Dirs {
		if _, err := dir.Scan(time.Now()); err != nil {
			return fmt.Errorf("rank %d: %w", dir.Rank, err)
		}
		snapshot, err := dir.FinalSnapshot()
		if err != nil {
			return fmt.Errorf("rank %d: %w", dir.Rank, err)
		}
		snapshots[dir.Rank] = snapshot
	}
	return nil
}

func (c *Dirs) storeFinal(ctx context.Context, snapshots map[int]*savedir.Snapshot) error {
	run := c.member.run
	to, err := blob.Open(ctx, run.GetBlobUrl())
	if err != nil {
		return err
	}
	defer to.Close()

	var latest []checkpoint.Content
	for _, dir := range c.node.Dirs {
		latest = append(latest, dir.LatestContents()...)
	}
	point := checkpoint.FinalPoint(gang.ID(run.GetGang()), int(run.GetAttempt()))
	pool, err := checkpoint.OpenFinalPool(ctx, to, point, latest)
	if err != nil {
		return err
	}
	shards, err := c.member.putShards(ctx, to, point, pool, snapshots)
	if err != nil {
		return err
	}
	return checkpoint.PutFinalPart(ctx, to, point, int(run.GetMember()), checkpoint.FinalPart{World: c.member.World, Shards: shards})
}
