package checkpoints

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/localsave"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// Restored is the downloaded part of a checkpoint. The zero value means a fresh start.
type Restored struct {
	// Dir holds the files, also after a failure. It is relative to the task directory.
	Dir      string
	Resume   *runner.Resume // set for a resident runner
	plan     savedir.Plan   // set for protocol "none"
	manifest checkpoint.Manifest
	pathName string // the checkpoint's checkpoint.Tree.PathName
}

// Warning describes how the restored files differ from what this member saved, or returns "".
func (r Restored) Warning() string { return r.plan.Warning }

// member is a lane's part in one run.
type member struct {
	savedir.Member
	lane lane.Config
	task taskdir.Dir
	run  *linkpb.Run
	// accessor is the task's user if the keeper must access the checkpoint_dir as that user, and otherwise nil.
	accessor *process.Credential
	// pathName is the NAME in the member's named paths, NAME.rank-N. Only Dirs sets it.
	pathName string
}

func newMember(c lane.Config, task taskdir.Dir, run *linkpb.Run) member {
	m := savedir.Member{First: int(run.GetFirstRank()), Ranks: c.Ranks(), GPUs: len(c.GPUs), World: int(run.GetWorld()), Settings: machine.CheckpointSettings(c, run)}
	var overrides gang.Overrides
	var options gang.CheckpointOptions
	_ = json.Unmarshal(run.GetOverrides(), &overrides) // each is empty if the gang sets none
	_ = json.Unmarshal(run.GetCheckpointOptions(), &options)
	m.PreferOwn = m.Settings.SharedDir == "" && options.Layout == ""
	m.MaybeIndependent = m.PreferOwn && overrides.Jobspec != nil
	m.ChoseMerged = options.Layout == string(gang.LayoutMerged)
	return member{Member: m, lane: c, task: task, run: run, accessor: accessor(m.Settings.SharedDir, task.User)}
}

// Copies gives access to the checkpoint files that earlier attempts have left on the node.
type Copies interface {
	// Take returns a gang's files, for one member.
	Take(id gang.ID, member int) *localsave.Sources
	// Drop frees disk space by deleting all copies that are also in the blob store.
	Drop()
}

// Restore fetches the part of a run's checkpoint that a lane needs.
func Restore(ctx context.Context, c lane.Config, task taskdir.Dir, a machine.Dispatch, copies Copies) (r Restored, err error) {
	m := newMember(c, task, a.Run)
	shared := m.Settings.SharedDir != ""
	if a.Run.GetResume() == "" || shared && (a.Run.GetMember() != 0 || m.accessor.Do(m.statSharedDir) == nil) {
		return r, nil
	}
	from, err := blob.Open(ctx, a.Run.GetBlobUrl())
	if err != nil {
		return r, err
	}
	defer from.Close()
	local := new(localsave.Sources)
	if !c.Resident() && m.canSaveLocally() {
		local = copies.Take(checkpoint.GangOf(a.Run.GetResume()), int(a.Run.GetMember()))
	}
	defer local.Close()
	var trees []checkpoint.Tree
	r.manifest, trees, err = loadTrees(ctx, from, a.Run.GetResume(), local)
	if err == nil {
		err = checkUsable(a, r.manifest, trees, !c.Resident())
	}
	switch {
	case err != nil:
	case shared:
		err = m.setUpDirs(func() error { return m.restoreSharedDir(ctx, origin{from, copies, local, r.manifest, trees}) })
	case c.Resident():
		r.Dir = taskdir.RunResume(a.Run)
		err = r.downloadShards(ctx, from, task, selectShards(checkpoint.Files(trees), a.Shards, a.Run, m.Ranks))
	default:
		r.Dir = taskdir.RunCheckpoints(a.Run)
		r.pathName = trees[0].PathName
		err = task.Fill(r.Dir, func(into *os.Root) (err error) {
			r.plan, err = m.fetchDirs(ctx, origin{from, copies, local, r.manifest, trees}, into)
			return err
		})
	}
	return r, err
}

// loadTrees loads the checkpoint at key or, if it is not committed yet, the local save that will become that
// checkpoint. A local save's manifest has no shards.
func loadTrees(ctx context.Context, from *blob.Store, key string, local *localsave.Sources) (checkpoint.Manifest, []checkpoint.Tree, error) {
	m, err := checkpoint.Load(ctx, from, key)
	if save := local.Save(key); save != nil && errors.Is(err, blob.ErrNotFound) {
		m = checkpoint.Manifest{Gang: save.Point.Gang, Model: save.Plan.Model, Saved: gang.Saved{Attempt: save.Point.Attempt, Step: save.Point.Step, At: save.At}}
		trees, err := checkpoint.PlannedTrees(ctx, from, save.Point, save.Members())
		return m, trees, err
	}
	if err != nil {
		return m, nil, err
	}
	trees, err := m.Trees(ctx, from)
	return m, trees, err
}

// checkUsable returns an error unless this lane's program could have saved the checkpoint.
func checkUsable(a machine.Dispatch, m checkpoint.Manifest, trees []checkpoint.Tree, isOrdinaryProgram bool) error {
	if m.Model != a.Model {
		return fmt.Errorf("%w: step %d was saved with the model %q, and this runner has loaded %q", checkpoint.ErrUnusable, m.Step, m.Model, a.Model)
	}
	files := checkpoint.Files(trees)
	empty := len(files) == 0 && !(isOrdinaryProgram && isExternal(trees))
	// The files of an ordinary program have paths, and the shards of a runner have none.
	otherProtocol := slices.ContainsFunc(files, func(f checkpoint.File) bool { return (f.Path != "") != isOrdinaryProgram })
	if empty || otherProtocol {
		return fmt.Errorf("%w: it is empty, or was saved by a template with a different protocol", checkpoint.ErrUnusable)
	}
	return nil
}

// selectShards returns the shards that a lane with the given number of ranks needs, according to its runner's declaration.
func selectShards(all []checkpoint.File, need runner.ShardSelection, run *linkpb.Run, ranks int) []checkpoint.File {
	first := int(run.GetFirstRank())
	switch {
	case need == runner.AnyShard:
		return []checkpoint.File{all[first%len(all)]}
	case need == runner.OwnShards && len(all) == int(run.GetWorld()):
		return slices.DeleteFunc(all, func(f checkpoint.File) bool { return f.Rank < first || f.Rank >= first+ranks })
	}
	return all
}

// downloadShards fills Dir for the runner's user, and sets Resume.
func (r *Restored) downloadShards(ctx context.Context, from *blob.Store, task taskdir.Dir, files []checkpoint.File) error {
	r.Resume = &runner.Resume{Step: r.manifest.Step}
	for i, f := range files {
		files[i].Path = fmt.Sprintf("step-%06d-rank-%04d.state", r.manifest.Step, f.Rank)
		path := filepath.Join(task.Path, r.Dir, files[i].Path)
		r.Resume.Shards = append(r.Resume.Shards, runner.Shard{Rank: f.Rank, Path: path, SHA256: f.SHA256, Bytes: f.Bytes})
	}
	return task.Fill(r.Dir, func(into *os.Root) error {
		if err := r.manifest.Download(ctx, from, files, into); err != nil {
			return err
		}
		for _, f := range files {
			if err := task.User.Chown(into, f.Path); err != nil {
				return fmt.Errorf("change the owner of the restored checkpoint: %w", err)
			}
		}
		return nil
	})
}

func isExternal(trees []checkpoint.Tree) bool {
	return slices.ContainsFunc(trees, func(t checkpoint.Tree) bool { return t.External })
}

// origin holds a directory checkpoint, and the sources from which its files can be fetched.
type origin struct {
	store    *blob.Store
	copies   Copies
	local    *localsave.Sources
	manifest checkpoint.Manifest
	trees    []checkpoint.Tree
}

// fetchDirs fetches the files of a member's checkpoint directories. It downloads only those that the node lacks.
func (m member) fetchDirs(ctx context.Context, from origin, into *os.Root) (savedir.Plan, error) {
	if isExternal(from.trees) {
		return savedir.Plan{}, fmt.Errorf("%w: it is in a checkpoint_dir, and the template has none", checkpoint.ErrUnusable)
	}
	plan, err := m.Plan(from.trees, time.UnixMilli(from.manifest.At))
	if err != nil {
		return plan, err
	}
	if slices.ContainsFunc(plan.Downloads, localsave.IsOnlyLocal) {
		plan.Warning = "" // without their hashes, equal files look different
	}
	files := from.local.Link(plan.Downloads, into, m.ownerUID())
	if err := makeSpace(into, files, from.copies); err != nil {
		return plan, err
	}
	files, err = from.local.Copy(ctx, files, into)
	if err != nil {
		return plan, err
	}
	if i := slices.IndexFunc(files, localsave.IsOnlyLocal); i >= 0 {
		return plan, fmt.Errorf("%w: %s has not been uploaded yet: %w", checkpoint.ErrUnusable, files[i].Path, blob.ErrNotFound)
	}
	return plan, from.manifest.Download(ctx, from.store, files, into)
}

// ownerUID returns the UID that owns the restored files.
func (m member) ownerUID() int {
	if m.task.User == nil {
		return os.Geteuid()
	}
	return m.task.User.UID
}

// makeSpace drops the node's copies of other checkpoints if the files do not fit. It fails if they still do not fit.
func makeSpace(into *os.Root, files []checkpoint.File, copies Copies) error {
	if savedir.CheckSpace(into, files) == nil {
		return nil
	}
	copies.Drop()
	return savedir.CheckSpace(into, files)
}

// restoreSharedDir fills a gang's missing directory on a shared file system, from the gang that it
// resumes or from the blob store.
func (m member) restoreSharedDir(ctx context.Context, from origin) error {
	manifest := from.manifest
	return m.createSharedDir(func(into *os.Root) (savedir.Plan, error) {
		if !isExternal(from.trees) {
			return m.fetchDirs(ctx, from, into)
		}
		source, err := taskdir.Open(m.Settings.SharedDir, filepath.Base(string(manifest.Gang)))
		if err != nil { // not ErrUnusable, because the file system may only be unmounted
			return savedir.Plan{}, fmt.Errorf("checkpoint_dir %s lacks the checkpoint of %s: %w", m.Settings.SharedDir, manifest.Gang, err)
		}
		defer source.Close()
		return m.Copy(ctx, source, into)
	})
}

// restoreDirs completes the member's directories in root, and makes the task's user their owner.
func (m member) restoreDirs(root *os.Root, plan savedir.Plan) error {
	return m.Restore(root, plan, func(name string) error { return m.task.User.Chown(root, name) })
}
