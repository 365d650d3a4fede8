// Package project packs a local source tree for a gang's project attribute, without the files that git ignores.
//
// The result is one gzip-compressed tar archive. Its files are divided into segments, which are compressed
// separately, and each segment is cut into parts, which are the uploads. An edit changes only its own segment.
//
// A segment is not packed again if its content has a digest that the cache knows, and the cluster still has
// its parts. Every file is read for that, because sizes and times miss some edits, such as those through mmap.
package project

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/gangd/gangd/internal/command/internal/credential"
)

// Options configure how a project is packed.
type Options struct {
	// Include adds files and directories, even if git ignores them. Relative paths start in the project.
	Include []string
	Finder  *credential.Finder
	Warn    func(format string, args ...any)
	// Stored reports whether the cluster has an upload, whose content is then not needed. It is called concurrently.
	Stored func(id string) bool
	// CacheDir remembers how projects were packed. If it is empty or unusable, everything is packed again.
	CacheDir string
}

// tree is the list of a project's files, links and empty directories.
type tree struct {
	Options
	root  string // absolute, and without links
	files []file
	dirs  []string // directories that contain none of the files
	bytes int64
	// nonLinkDirs holds the directories that are known not to be links.
	nonLinkDirs map[string]bool
}

type file struct {
	fs.FileInfo
	name string // relative to the root
	// explicit is set if the user included the file by name, or included a directory of credentials that holds it. Such
	// a file is uploaded even if it is a credential.
	explicit bool
}

// newTree finds the files of dir. It fails if there are none, or if they exceed a project's limits.
func newTree(ctx context.Context, dir string, o Options) (*tree, error) {
	root, err := filepath.Abs(dir)
	if err == nil {
		root, err = filepath.EvalSymlinks(root + "/.") // the dot requires a directory
	}
	if err != nil {
		return nil, fmt.Errorf("open directory %s: %w", dir, err)
	}
	t := &tree{Options: o, root: root, nonLinkDirs: make(map[string]bool)}
	if err := t.list(ctx, "."); err != nil {
		return nil, err
	}
	if err := t.include(o.Include); err != nil {
		return nil, err
	}
	for _, f := range t.files {
		t.bytes += f.Size()
	}
	t.keepEmptyDirs()
	if err := t.checkLimits(); err != nil {
		return nil, err
	}
	return t, nil
}

// list adds the files and directories of the root, or of a repository in it.
func (t *tree) list(ctx context.Context, dir string) error {
	repo, err := openRepository(ctx, filepath.Join(t.root, dir))
	if err != nil {
		return err
	}
	defer repo.close()
	names, err := repo.unignored(ctx)
	if err != nil {
		return err
	}
	for _, listed := range names {
		name := filepath.Join(dir, listed)
		switch info, err := t.lstat(name); {
		case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR): // tracked, but deleted
		case err != nil:
			return err
		case info.Mode().IsRegular() || info.Mode().Type() == fs.ModeSymlink:
			t.files = append(t.files, file{FileInfo: info, name: name})
		case name != dir && isRepository(filepath.Join(t.root, name)):
			if err := t.list(ctx, name); err != nil {
				return err
			}
		case !slices.ContainsFunc(names, func(other string) bool { return strings.HasPrefix(other, listed+"/") }):
			t.Warn("%q is left out: it is a special file, or a submodule that is not checked out", name)
		}
	}
	return t.listDirs(ctx, repo, dir)
}

// lstat treats a tracked file as deleted if a link has replaced its directory, as git does.
func (t *tree) lstat(name string) (fs.FileInfo, error) {
	for dir := filepath.Dir(name); dir != "." && !t.nonLinkDirs[dir]; dir = filepath.Dir(dir) {
		if _, err := os.Readlink(filepath.Join(t.root, dir)); err == nil {
			return nil, fs.ErrNotExist
		}
	}
	t.nonLinkDirs[filepath.Dir(name)] = true
	return os.Lstat(filepath.Join(t.root, name))
}
