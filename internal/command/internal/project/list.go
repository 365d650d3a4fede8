// Package project packs a local source tree for a gang's project attribute, without the files that git ignores, and
// without earlier downloads. A symbolic link out of the tree is replaced by its target, unless the nodes have that.
//
// The result is one gzip-compressed tar archive. Its files are divided into segments, which are compressed
// separately, and each segment is cut into parts, which are the uploads. An edit changes only its own segment.
//
// A segment is not packed again if its content has a digest that the cache knows, and the cluster still has
// its parts. Every file is read for that, because sizes and times miss some edits, such as those through mmap.
package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/gangd/gangd/internal/command/internal/destination"
	"github.com/gangd/gangd/internal/credential"
)

// Options configure how a project is packed.
type Options struct {
	// Include adds files and directories, even if git ignores them. Relative paths start in the project.
	Include []string
	// IncludeName is the option or attribute that sets Include, for use in messages.
	IncludeName string
	// Getenv finds the user's home and temporary directories.
	Getenv func(name string) string
	Finder *credential.Finder
	Warn   func(format string, args ...any)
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
	// hasFiles holds the names of the files, and of the directories that contain them.
	hasFiles map[string]bool
	// nonLinkDirs holds the local directories that are known not to be links.
	nonLinkDirs map[string]bool

	// downloads holds the downloads that are left out, by name. leftOutDirs remembers which directories are in one.
	downloads   map[string]destination.Marker
	leftOutDirs map[string]bool

	// sources holds the root, and the directories that links have been followed to.
	sources []location
	// followed names the links that were replaced by their targets, and sharedLinks describes those to shared storage.
	followed, sharedLinks []string
	personalDirs          []string
	index                 *Index
}

// location is a local file or directory, and its place in the project.
type location struct {
	path string // absolute, and without links in its directories
	name string // relative to the root
}

func (l location) join(relative string) location {
	return location{path: filepath.Join(l.path, relative), name: filepath.Join(l.name, relative)}
}

type file struct {
	fs.FileInfo
	location
	// included is set if the user included a directory that holds the file.
	included bool
	// explicit is set if the user included the file by name, or included a directory of credentials that holds it. Such
	// a file is uploaded even if it is a credential, and such a link is always followed.
	explicit bool
	// linkText is the target that a link has on the node. targetName is that target's name, if it is in the project.
	linkText, targetName string
}

// newTree finds the files of dir. It fails if they exceed a project's limits, or if there are neither files nor downloads.
func newTree(ctx context.Context, dir string, o Options) (*tree, error) {
	root, err := filepath.Abs(dir)
	if err == nil {
		root, err = filepath.EvalSymlinks(root + "/.") // the dot requires a directory
	}
	if err != nil {
		return nil, fmt.Errorf("open directory %s: %w", dir, err)
	}
	top := location{path: root, name: "."}
	t := &tree{
		Options:      o,
		root:         root,
		nonLinkDirs:  make(map[string]bool),
		downloads:    make(map[string]destination.Marker),
		leftOutDirs:  make(map[string]bool),
		sources:      []location{top},
		personalDirs: personalDirs(o.Getenv),
		index:        NewIndex(ctx),
	}
	if err := t.list(ctx, top); err != nil {
		return nil, err
	}
	if err := t.include(o.Include); err != nil {
		return nil, err
	}
	if err := t.resolveLinks(ctx); err != nil {
		return nil, err
	}
	t.sortFiles()
	for _, f := range t.files {
		t.bytes += f.Size()
	}
	t.keepEmptyDirs()
	if err := cmp.Or(t.checkLimits(), t.checkLinks()); err != nil {
		return nil, err
	}
	return t, nil
}

// sortFiles sorts the files by name. Of a file that was added several times, it keeps what the user included.
func (t *tree) sortFiles() {
	rank := func(f file) int {
		if f.explicit {
			return 0
		} else if f.included {
			return 1
		}
		return 2
	}
	slices.SortFunc(t.files, func(a, b file) int { return cmp.Or(strings.Compare(a.name, b.name), rank(a)-rank(b)) })
	t.files = slices.CompactFunc(t.files, func(a, b file) bool { return a.name == b.name })
}

// list adds the files and directories of the root, or of a repository in it.
func (t *tree) list(ctx context.Context, dir location) error {
	repo, err := openRepository(ctx, dir.path)
	if err != nil {
		return err
	}
	defer repo.close()
	return t.listIn(ctx, repo, dir)
}

// listIn adds the files and directories of dir that repo does not ignore.
func (t *tree) listIn(ctx context.Context, repo repository, dir location) error {
	names, err := repo.unignored(ctx)
	if err != nil {
		return err
	}
	for _, listed := range names {
		if t.isLeftOut(dir, listed) {
			continue
		}
		entry := dir.join(listed)
		switch info, err := t.lstat(dir.path, entry.path); {
		case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR): // tracked, but deleted
		case err != nil:
			return err
		case info.Mode().IsRegular() || info.Mode().Type() == fs.ModeSymlink:
			t.files = append(t.files, file{FileInfo: info, location: entry})
		case entry != dir && isRepository(entry.path):
			if err := t.list(ctx, entry); err != nil {
				return err
			}
		case !slices.ContainsFunc(names, func(other string) bool { return strings.HasPrefix(other, listed+"/") }):
			t.Warn("%q is left out: it is a special file, or a submodule that is not checked out", entry.name)
		}
	}
	return t.listDirs(ctx, repo, dir)
}

// lstat treats a tracked file as deleted if a link has replaced one of its directories below top, as git does.
func (t *tree) lstat(top, path string) (fs.FileInfo, error) {
	for dir := filepath.Dir(path); len(dir) > len(top) && !t.nonLinkDirs[dir]; dir = filepath.Dir(dir) {
		if _, err := os.Readlink(dir); err == nil {
			return nil, fs.ErrNotExist
		}
	}
	t.nonLinkDirs[filepath.Dir(path)] = true
	return os.Lstat(path)
}
