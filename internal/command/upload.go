package command

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// localFiles collects the local files that a gang file names, so that nothing is uploaded until the
// whole gang file is known to be valid.
type localFiles struct {
	// dir is the base of relative paths.
	dir   string
	paths map[string]string // by upload ID
}

func newLocalFiles(gangFile string) *localFiles {
	return &localFiles{dir: filepath.Dir(gangFile), paths: make(map[string]string)}
}

// resolve implements config.FileResolver.
func (l *localFiles) resolve(name, local string) (map[string]string, error) {
	if !filepath.IsAbs(local) {
		local = filepath.Join(l.dir, local)
	}
	entries, err := listUploads(local)
	if err != nil {
		return nil, err
	}
	ids := make(map[string]string)
	for _, entry := range entries {
		file := filepath.Join(local, entry)
		content, err := readUpload(file)
		if err != nil {
			return nil, err
		}
		id := fmt.Sprintf("sha256:%x", sha256.Sum256(content))
		ids[path.Join(name, entry)], l.paths[id] = id, file
	}
	return ids, nil
}

// listUploads returns the files below a directory, or "." for a file. Hidden entries are skipped
// because they tend to hold credentials and history.
func listUploads(root string) ([]string, error) {
	if info, err := os.Stat(root); err != nil || !info.IsDir() {
		return []string{"."}, err
	}
	var entries []string
	err := fs.WalkDir(os.DirFS(root), ".", func(entry string, d fs.DirEntry, err error) error {
		if err != nil || entry == "." {
			return err
		}
		switch skip := strings.HasPrefix(d.Name(), ".") || d.Name() == "__pycache__"; {
		case skip && d.IsDir():
			return fs.SkipDir
		case skip || d.IsDir():
			return nil
		case !d.Type().IsRegular():
			return fmt.Errorf("%s is not a regular file; links inside a directory are not followed", filepath.Join(root, entry))
		case len(entries) == gang.MaxFiles:
			return fmt.Errorf("%s has more than %d files; upload an archive", root, gang.MaxFiles)
		}
		entries = append(entries, entry)
		return nil
	})
	if err == nil && len(entries) == 0 {
		err = fmt.Errorf("%s has no files to upload", root)
	}
	return entries, err
}

func readUpload(file string) ([]byte, error) {
	info, err := os.Stat(file)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file", file)
	case info.Size() > gang.MaxFileBytes:
		return nil, fmt.Errorf("%s exceeds the limit of %d MiB", file, gang.MaxFileBytes>>20)
	}
	return os.ReadFile(file)
}

func (l *localFiles) upload(ctx context.Context, c *client.Client) error {
	for _, id := range slices.Sorted(maps.Keys(l.paths)) {
		file := l.paths[id]
		content, err := readUpload(file)
		if err != nil {
			return err
		}
		stored, err := c.Upload(ctx, content)
		if err != nil {
			return fmt.Errorf("upload %s: %w", file, err)
		}
		if stored.ID != id {
			return fmt.Errorf("%s changed during the submission", file)
		}
	}
	return nil
}
