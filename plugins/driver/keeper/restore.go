package keeper

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// fetched is the downloaded part of a checkpoint. The zero value means a fresh start.
type fetched struct {
	manifest checkpoint.Manifest
	dir      string            // relative to the task directory
	files    []checkpoint.File // for a runner
	plan     savedir.Plan      // for protocol "none"
}

// restoreDir is where a run's checkpoint is downloaded, relative to the task directory.
func (r *ranks) restoreDir(run *linkpb.Run) string {
	if r.cfg.Protocol == taskconfig.ProtocolNone {
		return runCheckpointDir(run)
	}
	return filepath.Join(resumeDir, runName(run))
}

// restore downloads the part of a run's checkpoint that this lane needs.
func (r *ranks) restore(ctx context.Context, a machine.Dispatch) (f fetched, err error) {
	shared := r.member(a.Run).Settings.SharedDir
	if a.Run.GetResume() == "" || shared != "" && (a.Run.GetMember() != 0 || hasSharedDir(shared, a.Run.GetGang())) {
		return f, nil
	}
	ctx = blob.WithProgress(ctx, &r.downloadedBytes)
	from, err := blob.Open(ctx, a.Run.GetBlobUrl())
	if err != nil {
		return f, err
	}
	defer from.Close()
	if f.manifest, err = checkpoint.Load(ctx, from, a.Run.GetResume()); err != nil {
		return f, err
	}
	trees, err := r.usableTrees(ctx, from, a, f.manifest)
	if err != nil {
		return f, err
	}
	if shared != "" {
		return f, r.restoreSharedDir(ctx, from, a.Run, f.manifest, trees)
	}
	f.dir = r.restoreDir(a.Run)
	if err := makeDir(r.cfg.TaskDir, f.dir, nil); err != nil {
		return f, err
	}
	into, err := openDir(r.cfg.TaskDir, f.dir)
	if err != nil {
		return f, err
	}
	defer into.Close()
	if r.cfg.Protocol == taskconfig.ProtocolNone {
		f.plan, err = r.downloadDirs(ctx, from, a.Run, f.manifest, trees, into)
		return f, err
	}
	f.files = selectShards(checkpoint.Files(trees), a.Shards, a.Run, r.cfg.Ranks())
	for i, shard := range f.files {
		f.files[i].Path = fmt.Sprintf("step-%06d-rank-%04d.state", f.manifest.Step, shard.Rank)
	}
	if err := f.manifest.Download(ctx, from, f.files, into); err != nil {
		return f, err
	}
	return f, r.chownFiles(into, f.files)
}

// usableTrees returns the content of a checkpoint, provided that this lane's program can have saved it.
func (r *ranks) usableTrees(ctx context.Context, from *blob.Store, a machine.Dispatch, m checkpoint.Manifest) ([]checkpoint.Tree, error) {
	if m.Model != a.Model {
		return nil, fmt.Errorf("%w: step %d was saved with the model %q, and this runner has loaded %q", checkpoint.ErrUnusable, m.Step, m.Model, a.Model)
	}
	trees, err := m.Trees(ctx, from)
	if err != nil {
		return nil, err
	}
	files, plain := checkpoint.Files(trees), r.cfg.Protocol == taskconfig.ProtocolNone
	if len(files) == 0 && !(plain && isExternal(trees)) || slices.ContainsFunc(files, func(f checkpoint.File) bool { return (f.Path != "") != plain }) {
		return nil, fmt.Errorf("%w: it is empty, or was saved by a template with a different protocol", checkpoint.ErrUnusable)
	}
	return trees, nil
}

// selectShards returns the shards that a lane of so many ranks needs, as its runner declared.
func selectShards(all []checkpoint.File, need runner.ShardSelection, run *linkpb.Run, ranks int) []checkpoint.File {
	first := int(run.GetFirstRank())
	switch {
	case need == runner.AnyShard:
		return []checkpoint.File{all[first%len(all)]}
	case need == runner.OwnShards && len(all) == int(run.GetWorld()):
		return filesOfRanks(all, first, ranks)
	}
	return all
}

func filesOfRanks(all []checkpoint.File, first, count int) []checkpoint.File {
	return slices.DeleteFunc(slices.Clone(all), func(f checkpoint.File) bool { return f.Rank < first || f.Rank >= first+count })
}

// chownFiles gives the shards to the runner's user.
func (r *ranks) chownFiles(in *os.Root, files []checkpoint.File) error {
	for _, f := range files {
		if err := own(in, f.Path, r.user); err != nil {
			return fmt.Errorf("change the owner of the restored checkpoint: %w", err)
		}
	}
	return nil
}

// resume describes the checkpoint to a runner. It returns nil for a fresh start.
func (f fetched) resume(taskDir string) *runner.Resume {
	if f.files == nil {
		return nil
	}
	resume := &runner.Resume{Step: f.manifest.Step}
	for _, s := range f.files {
		resume.Shards = append(resume.Shards, runner.Shard{Rank: s.Rank, Path: filepath.Join(taskDir, f.dir, s.Path), SHA256: s.SHA256, Bytes: s.Bytes})
	}
	return resume
}
