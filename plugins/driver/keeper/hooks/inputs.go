package hooks

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/internal/store/pieces"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

const parallelFiles = 8

// AwaitStore returns a context in which a run's downloads outlast an outage of the blob store.
type AwaitStore func(context.Context, *linkpb.Run) context.Context

// Inputs downloads the input files of a run for a resident runner.
type Inputs struct {
	launch.RunOnly
	AwaitStore AwaitStore
}

func (h Inputs) PrepareRun(ctx context.Context, d *launch.RunDraft) error {
	if !d.Lane.Resident() || len(d.Run.GetInputs()) == 0 {
		return nil
	}
	inputs := make(map[string]gang.Artifact)
	for name, a := range d.Run.GetInputs() {
		inputs[name] = gang.Artifact{Key: a.GetKey(), SHA256: a.GetSha256(), Bytes: a.GetBytes()}
	}
	if err := gang.CheckInputs(inputs); err != nil {
		return fmt.Errorf("%w: %w", machine.ErrInput, err)
	}
	ctx = h.AwaitStore(ctx, d.Run)
	store, err := blob.Open(ctx, d.Run.GetBlobUrl())
	if err != nil {
		return fmt.Errorf("fetch the inputs: %w", err)
	}
	defer store.Close()
	d.OnCleanup(func() { d.Task.Remove(d.Log, taskdir.RunInputs(d.Run)) })
	return d.Task.Fill(taskdir.RunInputs(d.Run), func(dir *os.Root) error {
		for name, a := range inputs {
			err := fetchFile(ctx, store, a, dir, name)
			if err == nil {
				err = d.Task.User.Chown(dir, name)
			}
			if err != nil {
				return fmt.Errorf("fetch the input %s: %w", name, markInputError(err))
			}
		}
		return nil
	})
}

// fetchFiles downloads the gang's files and project. The user becomes the owner of their directory only when it is complete.
func fetchFiles(ctx context.Context, run *linkpb.Run, d *launch.LaneDraft) error {
	task := d.Task
	o := &d.Overrides
	return task.Fill(taskdir.Files, func(dir *os.Root) error {
		err := fetchEach(ctx, run, dir, o.Files, func(ctx context.Context, store *blob.Store, name string) error {
			if err := dir.MkdirAll(path.Dir(name), 0o700); err != nil {
				return err
			}
			if err := fetchFile(ctx, store, o.Files[name], dir, name); err != nil {
				return fmt.Errorf("download file %s: %w", name, markInputError(err))
			}
			err := dir.Chmod(name, 0o700) // any file may be the command
			for ; name != "." && err == nil; name = path.Dir(name) {
				err = task.User.Chown(dir, name)
			}
			return err
		})
		if err == nil && len(o.Project) > 0 {
			err = fetchProject(ctx, run, d, dir)
		}
		if err != nil {
			return err
		}
		d.FilesBaseline, err = dirtar.NewBaseline(dir)
		if err != nil {
			return fmt.Errorf("list the gang's files: %w", err)
		}
		return task.User.Chown(dir, ".")
	})
}

// fetchOutputs downloads the outputs of a run's dependencies into its input directory.
func fetchOutputs(ctx context.Context, run *linkpb.Run, task taskdir.Dir, inputs map[string][]gang.InputPart) error {
	byPath := make(map[string][]gang.InputPart)
	for name, parts := range inputs {
		if len(parts) == 0 {
			byPath[name] = nil
		}
		for _, part := range parts {
			inputPath := path.Join(name, part.Element)
			byPath[inputPath] = append(byPath[inputPath], part)
		}
	}
	return task.Fill(taskdir.RunInputs(run), func(dir *os.Root) error {
		err := fetchEach(ctx, run, dir, byPath, func(ctx context.Context, store *blob.Store, inputPath string) error {
			if err := fetchInput(ctx, store, byPath[inputPath], dir, inputPath); err != nil {
				return fmt.Errorf("download input %s: %w", inputPath, markInputError(err, dirtar.ErrInvalid, tar.ErrHeader, fs.ErrExist))
			}
			return nil
		})
		if err != nil {
			return err
		}
		err = dirtar.Walk(dir, func(name string, _ fs.DirEntry) (bool, error) { return true, task.User.Chown(dir, name) })
		return errors.Join(err, task.User.Chown(dir, ".")) // last, so that the user cannot interfere with the walk
	})
}

// fetchEach makes dir inaccessible to the ranks, and calls fetch for the keys of items in parallel.
func fetchEach[T any](ctx context.Context, run *linkpb.Run, dir *os.Root, items map[string]T, fetch func(context.Context, *blob.Store, string) error) error {
	if err := dir.Chmod(".", 0o700); err != nil {
		return err
	}
	store, err := blob.Open(ctx, run.GetBlobUrl())
	if err != nil {
		return err
	}
	defer store.Close()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelFiles)
	for name := range items {
		group.Go(func() error { return fetch(ctx, store, name) })
	}
	return group.Wait()
}

// fetchInput downloads the output of one gang: a single file, or a directory that is merged from parts.
// Without parts, it creates an empty directory.
func fetchInput(ctx context.Context, store *blob.Store, input []gang.InputPart, dir *os.Root, inputPath string) error {
	if len(input) == 0 {
		return dir.MkdirAll(inputPath, 0o755)
	}
	if first := input[0]; !first.Directory && first.Source == nil {
		if err := dir.MkdirAll(path.Dir(inputPath), 0o755); err != nil {
			return err
		}
		return fetchFile(ctx, store, first.Artifact, dir, inputPath)
	}
	parts, err := outputParts(ctx, store, input)
	if err != nil {
		return err
	}
	if err := dir.MkdirAll(inputPath, 0o755); err != nil {
		return err
	}
	into, err := dir.OpenRoot(inputPath)
	if err != nil {
		return err
	}
	defer into.Close()
	return dirtar.Merge(into, parts, func(p gang.OutputPart, w io.Writer) error { return pieces.Fetch(ctx, store, p.Artifact(), w) })
}

func outputParts(ctx context.Context, store *blob.Store, input []gang.InputPart) ([]gang.OutputPart, error) {
	if source := input[0].Source; source != nil {
		listing, err := delivery.Reader{Store: store}.List(ctx, source, 0)
		return slices.DeleteFunc(listing.Parts, func(p gang.OutputPart) bool { return p.Checkpoint }), err
	}
	var parts []gang.OutputPart
	for _, p := range input {
		parts = append(parts, gang.OutputPart{Member: p.Member, Key: p.Key, SHA256: p.SHA256, Bytes: p.Bytes})
	}
	return parts, nil
}

func fetchFile(ctx context.Context, from *blob.Store, a gang.Artifact, into *os.Root, name string) error {
	f, err := into.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(from.Fetch(ctx, a, f), f.Close())
}

// markInputError wraps err in machine.ErrInput if every attempt would get the same error. That applies to a lost or
// damaged blob, and to the errors in alsoPermanent.
func markInputError(err error, alsoPermanent ...error) error {
	for _, permanent := range append(alsoPermanent, blob.ErrNotFound, blob.ErrDamaged) {
		if errors.Is(err, permanent) {
			return fmt.Errorf("%w: %w", machine.ErrInput, err)
		}
	}
	return err
}
