package keeper

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

func isExternal(trees []checkpoint.Tree) bool {
	return slices.ContainsFunc(trees, func(t checkpoint.Tree) bool { return t.External })
}

// downloadDirs downloads the files of a member's checkpoint directories.
func (r *ranks) downloadDirs(ctx context.Context, from *blob.Store, run *linkpb.Run, m checkpoint.Manifest, trees []checkpoint.Tree, into *os.Root) (savedir.Plan, error) {
	if isExternal(trees) {
		return savedir.Plan{}, fmt.Errorf("%w: it is in a checkpoint_dir, and the template has none", checkpoint.ErrUnusable)
	}
	plan, err := r.member(run).Plan(trees, time.UnixMilli(m.At))
	if err == nil {
		err = savedir.CheckSpace(into, plan.Downloads)
	}
	if err == nil {
		err = m.Download(ctx, from, plan.Downloads, into)
	}
	return plan, err
}

// restoreSharedDir fills a gang's missing directory on a shared file system, from the gang that it
// resumes or from the blob store.
func (r *ranks) restoreSharedDir(ctx context.Context, from *blob.Store, run *linkpb.Run, m checkpoint.Manifest, trees []checkpoint.Tree) error {
	member := r.member(run)
	return r.createSharedDir(run, func(into *os.Root) (savedir.Plan, error) {
		if !isExternal(trees) {
			return r.downloadDirs(ctx, from, run, m, trees, into)
		}
		source, err := openDir(member.Settings.SharedDir, filepath.Base(string(m.Gang)))
		if err != nil { // not ErrUnusable, because the file system may only be unmounted
			return savedir.Plan{}, fmt.Errorf("checkpoint_dir %s lacks the checkpoint of %s: %w", member.Settings.SharedDir, m.Gang, err)
		}
		defer source.Close()
		return member.Copy(ctx, source, into)
	})
}
