// Package project packs a local source tree for a gang's project attribute, without the files that git ignores.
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

	"github.com/gangd/gangd/internal/gang"
)

// tree is the list of a project's files and links.
type tree struct {
	root  string // absolute, and without links
	warn  func(format string, args ...any)
	files []file
	bytes int64
	crlf  []string // scripts with Windows line endings
}

type file struct {
	fs.FileInfo
	name string // relative to the root
}

// list adds the files of the root, or of a repository in it.
func (t *tree) list(ctx context.Context, dir string) error {
	names, err := unignored(ctx, filepath.Join(t.root, dir))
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
			t.files, t.bytes = append(t.files, file{info, name}), t.bytes+info.Size()
		case name != dir && isRepository(filepath.Join(t.root, name)):
			if err := t.list(ctx, name); err != nil {
				return err
			}
		case !slices.ContainsFunc(names, func(other string) bool { return strings.HasPrefix(other, listed+"/") }):
			t.warn("%q is left out: it is a special file, or a submodule that is not checked out", name)
		}
	}
	return nil
}

// lstat treats a tracked file as deleted if a link has replaced its directory, as git does.
func (t *tree) lstat(name string) (fs.FileInfo, error) {
	for dir := filepath.Dir(name); dir != "."; dir = filepath.Dir(dir) {
		if _, err := os.Readlink(filepath.Join(t.root, dir)); err == nil {
			return nil, fs.ErrNotExist
		}
	}
	return os.Lstat(filepath.Join(t.root, name))
}

func (t *tree) checkLimits() error {
	const advice = "list data and packages in .gitignore (if tracked, also git rm -r --cached them), and put them on a host volume or in an image"
	switch {
	case len(t.files) == 0:
		return fmt.Errorf("%s is empty, or git ignores all of its files", t.root)
	case len(t.files) > gang.MaxProjectFiles:
		return fmt.Errorf("%d files exceed the limit of %d; %q has the most: %s", len(t.files), gang.MaxProjectFiles, t.heaviest(func(file) int64 { return 1 }), advice)
	case t.bytes > gang.MaxProjectBytes:
		return fmt.Errorf("the files exceed the limit of %d MiB; %q is the largest: %s", gang.MaxProjectBytes>>20, t.heaviest(file.Size), advice)
	}
	return nil
}

// heaviest returns the top-level entry whose files weigh the most.
func (t *tree) heaviest(weight func(file) int64) (name string) {
	sums := make(map[string]int64)
	for _, f := range t.files {
		top, _, _ := strings.Cut(f.name, "/")
		if sums[top] += weight(f); sums[top] > sums[name] {
			name = top
		}
	}
	return name
}
