package keeper

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/dirtar"
)

// programResults returns the result of a run with protocol "none": its output
// directory, unless that is empty or gone.
func programResults(run *linkpb.Run, taskDir string) []runner.Result {
	dir, err := openDir(taskDir, runOutputDir(run))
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
func storeDirectory(ctx context.Context, to *blob.Store, of gang.ID, dir *os.Root, path, taskDir string) (*linkpb.Artifact, error) {
	staged, err := os.CreateTemp(taskDir, ".output-*.tar")
	if err != nil {
		return nil, fmt.Errorf("stage the output directory: %w", err)
	}
	defer staged.Close()
	w := bufio.NewWriter(staged)
	if err := errors.Join(os.Remove(staged.Name()), dirtar.Pack(w, dir, path), w.Flush()); err != nil {
		return nil, fmt.Errorf("archive the output directory: %w", err)
	}
	a, err := to.PutContent(ctx, gang.ResultPrefix(of), staged, ".tar", gang.DirectoryType)
	if err != nil {
		return nil, fmt.Errorf("store the output directory: %w", err)
	}
	return &linkpb.Artifact{Key: a.Key, Sha256: a.SHA256, Bytes: a.Bytes, ContentType: a.ContentType}, nil
}
