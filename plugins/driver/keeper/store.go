package keeper

import (
	"cmp"
	"context"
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
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/spool"
)

var extensionRule = regexp.MustCompile(`^\.[a-z0-9]{1,10}$`)

// store uploads the result of a runner, or hands the files of an ordinary program to the node.
func (k *keeper) store(ctx context.Context, a machine.Store) machine.Stored {
	e := machine.Stored{Attempt: machine.AttemptOf(a.Run)}
	if k.cfg.Resident() {
		e.Artifact, e.Thumbnail, e.Err = storeResults(k.withStoreWait(ctx, a.Run, true), a.Run, a.Results, k.cfg.TaskDir)
	} else {
		e.Err = k.ranks.stop(ctx, a.Grace) // stops workers, and children that the ranks left behind
		if e.Err == nil {
			var kept spool.Kept
			kept, e.IndependentFiles, e.Err = k.handOverSuccess(a.Run)
			e.Uploading = kept.Files
			e.FinalPart = kept.FinalPart
		}
	}
	if warning := e.Artifact.GetWarning(); warning != "" {
		k.output.warn("output: " + warning)
	}
	e.HeldBytes = k.ranks.rssBytes(k.parking.Accepted())
	return e
}

// storeResults uploads the files of the first result that names a file. They must be below the run's output
// directory, because the keeper can read files that the runner must not read.
func storeResults(ctx context.Context, run *linkpb.Run, results []runner.Result, taskDir string) (artifact, thumbnail *linkpb.Artifact, err error) {
	i := slices.IndexFunc(results, func(r runner.Result) bool { return r.Path != "" })
	if i < 0 {
		return nil, nil, nil
	}
	bucket, err := blob.Open(ctx, run.GetBlobUrl())
	if err != nil {
		return nil, nil, err
	}
	defer bucket.Close()
	result := results[i]
	output := taskdir.RunOutput(run)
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
			return storeDirectory(ctx, bucket, run, &files)
		}
		a, err := storeFile(ctx, bucket, gang.ID(run.GetGang()), root, filepath.Join(taskDir, output), path, contentType)
		if err != nil {
			err = fmt.Errorf("store the result %s: %w", path, err)
		}
		return &linkpb.Artifact{Key: a.Key, Sha256: a.SHA256, Bytes: a.Bytes, ContentType: a.ContentType}, err
	}
	artifact, err = store(result.Path, result.ContentType)
	if err == nil && result.Thumbnail != "" {
		thumbnail, err = store(result.Thumbnail, "")
	}
	if err != nil {
		return nil, nil, err
	}
	return artifact, thumbnail, nil
}

// storeFile uploads the file at path as a result of a gang. The file must be below root, whose absolute path is rootPath.
func storeFile(ctx context.Context, bucket *blob.Store, id gang.ID, root *os.Root, rootPath, path, contentType string) (gang.Artifact, error) {
	name, f, err := taskdir.OpenFile(root, rootPath, path)
	if err != nil {
		return gang.Artifact{}, fmt.Errorf("%w: the path must be inside the run's output_dir %s: %w", dirtar.ErrInvalid, rootPath, err)
	}
	defer f.Close()
	extension := strings.ToLower(filepath.Ext(name))
	if !extensionRule.MatchString(extension) {
		extension = ""
	}
	contentType = cmp.Or(contentType, mime.TypeByExtension(extension))
	return bucket.PutContent(ctx, gang.ResultPrefix(id), f, extension, machine.Clip(contentType, machine.MaxNameBytes))
}

// openSubdirectory opens path if it names a directory in root, whose absolute path is rootPath. It returns the
// directory and its absolute path, or nil.
func openSubdirectory(root *os.Root, rootPath, path string) (*os.Root, string) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(rootPath, path)
	}
	name, err := filepath.Rel(rootPath, path)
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

// storeDirectory stores files as a tar archive.
func storeDirectory(ctx context.Context, bucket *blob.Store, run *linkpb.Run, files *dirtar.Listing) (*linkpb.Artifact, error) {
	ref := delivery.Ref{Gang: gang.ID(run.GetGang()), Attempt: int(run.GetAttempt()), Member: int(run.GetMember())}
	a, err := delivery.PutResult(ctx, bucket, ref, files)
	if err != nil {
		return nil, fmt.Errorf("store the output directory: %w", err)
	}
	return &linkpb.Artifact{
		Key: a.Key, Sha256: a.SHA256, Bytes: a.Bytes, ContentType: a.ContentType,
		Warning: machine.Clip(files.Warning(), machine.MaxMessageBytes), Incomplete: files.Incomplete(),
	}, nil
}
