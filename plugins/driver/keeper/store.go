package keeper

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"mime"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

var extensionRule = regexp.MustCompile(`^\.[a-z0-9]{1,10}$`)

// storeResults makes the files that the ranks named durable; without any it
// returns nil for both. Only files below
// the run's output directory are taken: the keeper may read what the runner
// may not.
func storeResults(ctx context.Context, run *linkpb.Run, results []runner.Result, taskDir string) (artifact, thumbnail *linkpb.Artifact, err error) {
	var result runner.Result
	for _, r := range results {
		if r.Path != "" {
			result = r
			break
		}
	}
	if result.Path == "" {
		return nil, nil, nil
	}
	to, err := blob.Open(ctx, run.GetBlobUrl())
	if err != nil {
		return nil, nil, err
	}
	defer to.Close()
	output := runOutputDir(run)
	root, err := openDir(taskDir, output)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: the output directory was removed or replaced: %w", dirtar.ErrInvalid, err)
	}
	defer root.Close()
	store := func(path, contentType string) (*linkpb.Artifact, error) {
		if dir, at := openSubdirectory(root, filepath.Join(taskDir, output), path); dir != nil {
			defer dir.Close()
			return storeDirectory(ctx, to, gang.ID(run.GetGang()), dir, at, taskDir)
		}
		a, err := storeFile(ctx, to, gang.ID(run.GetGang()), root, filepath.Join(taskDir, output), path, contentType)
		if err != nil {
			return nil, fmt.Errorf("store the result %s: %w", path, err)
		}
		return a, nil
	}
	if artifact, err = store(result.Path, result.ContentType); err != nil {
		return nil, nil, err
	}
	if result.Thumbnail != "" {
		if thumbnail, err = store(result.Thumbnail, ""); err != nil {
			return nil, nil, err
		}
	}
	return artifact, thumbnail, nil
}

// storeFile stores a file below root, which is the directory at, among the results of a
// gang.
func storeFile(ctx context.Context, to *blob.Store, of gang.ID, root *os.Root, at, path, contentType string) (*linkpb.Artifact, error) {
	name, f, err := openBelow(root, at, path)
	if err != nil {
		return nil, fmt.Errorf("%w: the path must be inside the run's output_dir %s: %w", dirtar.ErrInvalid, at, err)
	}
	defer f.Close()
	extension := strings.ToLower(filepath.Ext(name))
	if !extensionRule.MatchString(extension) {
		extension = ""
	}
	if contentType == "" {
		contentType = mime.TypeByExtension(extension)
	}
	a, err := to.PutContent(ctx, gang.ResultPrefix(of), f, extension, machine.Clip(contentType, machine.MaxNameBytes))
	if err != nil {
		return nil, err
	}
	return &linkpb.Artifact{Key: a.Key, Sha256: a.SHA256, Bytes: a.Bytes, ContentType: a.ContentType}, nil
}

// makeDir creates a directory below the task's, without following symbolic links. It
// belongs to owner, unless that is nil. The allocation directory keeps other users out.
func makeDir(taskDir, name string, owner *process.Credential) error {
	dir, err := os.OpenRoot(taskDir)
	for part := range strings.SplitSeq(name, "/") {
		if err != nil {
			break
		}
		parent := dir
		if err = parent.Mkdir(part, 0o755); err == nil || errors.Is(err, fs.ErrExist) {
			dir, err = openChild(parent, part)
		}
		parent.Close()
	}
	if err == nil {
		if owner != nil {
			err = errors.Join(own(dir, ".", owner), dir.Chmod(".", 0o700))
		}
		dir.Close()
	}
	if err != nil {
		return fmt.Errorf("create a directory for the runner: %w", err)
	}
	return nil
}
