package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"mime"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

var extensionRule = regexp.MustCompile(`^\.[a-z0-9]{1,10}$`)

// store uploads the result of a run.
func (k *keeper) store(ctx context.Context, a machine.Store) machine.Stored {
	k.storing.Store(true)
	defer k.storing.Store(false)
	e := machine.Stored{Attempt: machine.AttemptOf(a.Run)}
	if k.cfg.Resident() {
		e.Artifact, e.Thumbnail, e.Err = storeResults(k.awaitStore(ctx, a.Run, true), a.Run, a.Results, k.cfg.TaskDir)
	} else if e.Err = k.ranks.stop(ctx, a.Grace); e.Err == nil { // workers, or children that the ranks left
		ctx := k.awaitStore(ctx, a.Run, true)
		e.FinalPart, e.Err = k.checkpoints.StoreFinal(ctx)
		if e.Err == nil {
			e.Artifact, e.Err = storeOutput(ctx, a.Run, k.hooks.Latest().OutputDirs(), k.cfg.TaskDir)
		}
	}
	if warning := e.Artifact.GetWarning(); warning != "" {
		k.output.warn("output: " + warning)
	}
	e.HeldBytes = k.ranks.heldBytes(k.parking.Accepted())
	return e
}

// storeResults stores the files of the first result that names any. They must be below the run's
// output directory, because the keeper may read what the runner may not.
func storeResults(ctx context.Context, run *linkpb.Run, results []runner.Result, taskDir string) (artifact, thumbnail *linkpb.Artifact, err error) {
	i := slices.IndexFunc(results, func(r runner.Result) bool { return r.Path != "" })
	if i < 0 {
		return nil, nil, nil
	}
	to, err := blob.Open(ctx, run.GetBlobUrl())
	if err != nil {
		return nil, nil, err
	}
	defer to.Close()
	result, output := results[i], taskdir.RunOutput(run)
	root, err := taskdir.Open(taskDir, output)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: the output directory was removed or replaced: %w", dirtar.ErrInvalid, err)
	}
	defer root.Close()
	store := func(path, contentType string) (*linkpb.Artifact, error) {
		if dir, at := openSubdirectory(root, filepath.Join(taskDir, output), path); dir != nil {
			var files dirtar.Listing
			defer files.Close()
			files.Add(ctx, dirtar.Source{Root: dir, Paths: []string{at}})
			return storeDirectory(ctx, to, gang.ID(run.GetGang()), &files, taskDir)
		}
		a, err := storeFile(ctx, to, gang.ID(run.GetGang()), root, filepath.Join(taskDir, output), path, contentType)
		if err != nil {
			err = fmt.Errorf("store the result %s: %w", path, err)
		}
		return &linkpb.Artifact{Key: a.Key, Sha256: a.SHA256, Bytes: a.Bytes, ContentType: a.ContentType}, err
	}
	if artifact, err = store(result.Path, result.ContentType); err == nil && result.Thumbnail != "" {
		thumbnail, err = store(result.Thumbnail, "")
	}
	if err != nil {
		return nil, nil, err
	}
	return artifact, thumbnail, nil
}

// storeFile stores a file below root, which is the directory at, among the results of a
// gang.
func storeFile(ctx context.Context, to *blob.Store, of gang.ID, root *os.Root, at, path, contentType string) (gang.Artifact, error) {
	name, f, err := taskdir.OpenFile(root, at, path)
	if err != nil {
		return gang.Artifact{}, fmt.Errorf("%w: the path must be inside the run's output_dir %s: %w", dirtar.ErrInvalid, at, err)
	}
	defer f.Close()
	extension := strings.ToLower(filepath.Ext(name))
	if !extensionRule.MatchString(extension) {
		extension = ""
	}
	contentType = cmp.Or(contentType, mime.TypeByExtension(extension))
	return to.PutContent(ctx, gang.ResultPrefix(of), f, extension, machine.Clip(contentType, machine.MaxNameBytes))
}

// storeOutput stores the result of a run with protocol "none": its output directories, unless they are empty.
func storeOutput(ctx context.Context, run *linkpb.Run, dirs []taskdir.OutputDir, taskDir string) (*linkpb.Artifact, error) {
	files := taskdir.ListOutput(ctx, dirs)
	defer files.Close()
	if files.Empty() {
		return nil, nil
	}
	to, err := blob.Open(ctx, run.GetBlobUrl())
	if err != nil {
		return nil, err
	}
	defer to.Close()
	return storeDirectory(ctx, to, gang.ID(run.GetGang()), files, taskDir)
}

// openSubdirectory opens path if it names a directory in root, whose absolute path
// is at. It returns the directory and its absolute path, or nil.
func openSubdirectory(root *os.Root, at, path string) (*os.Root, string) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(at, path)
	}
	name, err := filepath.Rel(at, path)
	if err != nil {
		return nil, ""
	}
	if info, err := root.Stat(name); err != nil || !info.IsDir() {
		return nil, ""
	}
	dir, err := root.OpenRoot(name)
	if err != nil {
		return nil, ""
	}
	return dir, path
}

// storeDirectory stores files as a tar archive. The store reads its content more than
// once, so the archive is staged in an unlinked file in taskDir.
func storeDirectory(ctx context.Context, to *blob.Store, of gang.ID, files *dirtar.Listing, taskDir string) (*linkpb.Artifact, error) {
	staged, err := os.CreateTemp(taskDir, ".output-*.tar")
	if err != nil {
		return nil, fmt.Errorf("stage the output directory: %w", err)
	}
	defer staged.Close()
	if err := errors.Join(os.Remove(staged.Name()), files.Pack(ctx, staged, files.Entries)); err != nil {
		return nil, fmt.Errorf("archive the output directory: %w", err)
	}
	a, err := to.PutContent(ctx, gang.ResultPrefix(of), staged, ".tar", gang.DirectoryType)
	if err != nil {
		return nil, fmt.Errorf("store the output directory: %w", err)
	}
	warning := machine.Clip(files.Warning(), machine.MaxMessageBytes)
	return &linkpb.Artifact{Key: a.Key, Sha256: a.SHA256, Bytes: a.Bytes, ContentType: a.ContentType, Warning: warning}, nil
}
