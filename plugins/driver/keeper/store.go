package keeper

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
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
	if !k.cfg.Resident() {
		e.Err = k.ranks.stop(ctx, 0) // children that the ranks left
		a.Results = programResults(a.Run, k.cfg.TaskDir)
	}
	if e.Err == nil {
		e.Artifact, e.Thumbnail, e.Err = storeResults(k.awaitStore(ctx, a.Run, true), a.Run, a.Results, k.cfg.TaskDir)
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
		var a gang.Artifact
		var err error
		if dir, at := openSubdirectory(root, filepath.Join(taskDir, output), path); dir != nil {
			defer dir.Close()
			a, err = storeDirectory(ctx, to, gang.ID(run.GetGang()), dir, at, taskDir)
		} else if a, err = storeFile(ctx, to, gang.ID(run.GetGang()), root, filepath.Join(taskDir, output), path, contentType); err != nil {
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

// programResults returns the result of a run with protocol "none": its output
// directory, unless that is empty or gone.
func programResults(run *linkpb.Run, taskDir string) []runner.Result {
	dir, err := taskdir.Open(taskDir, taskdir.RunOutput(run))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		defer dir.Close()
		if entries, err := fs.ReadDir(dir.FS(), "."); err == nil && len(entries) == 0 {
			return nil
		}
	}
	return []runner.Result{{Path: "."}} // storing it reports any error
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

// storeDirectory stores dir as a tar archive. The store reads its content more than
// once, so the archive is staged in an unlinked file in taskDir.
func storeDirectory(ctx context.Context, to *blob.Store, of gang.ID, dir *os.Root, path, taskDir string) (gang.Artifact, error) {
	staged, err := os.CreateTemp(taskDir, ".output-*.tar")
	if err != nil {
		return gang.Artifact{}, fmt.Errorf("stage the output directory: %w", err)
	}
	defer staged.Close()
	w := bufio.NewWriter(staged)
	if err := errors.Join(os.Remove(staged.Name()), dirtar.Pack(w, dir, path), w.Flush()); err != nil {
		return gang.Artifact{}, fmt.Errorf("archive the output directory: %w", err)
	}
	a, err := to.PutContent(ctx, gang.ResultPrefix(of), staged, ".tar", gang.DirectoryType)
	if err != nil {
		return gang.Artifact{}, fmt.Errorf("store the output directory: %w", err)
	}
	return a, nil
}
