package project

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/credential"
)

// include adds files and directories, whether or not git ignores them.
func (t *tree) include(paths []string) error {
	if len(paths) == 0 {
		return nil
	}
	files := make(map[string]file)
	for _, f := range t.files {
		files[f.name] = f
	}
	add := func(f file) {
		if !files[f.name].explicit {
			files[f.name] = f
		}
	}
	for _, path := range paths {
		if err := t.includePath(path, add); err != nil {
			return fmt.Errorf("cannot include %q: %w", path, err)
		}
	}
	t.files = t.files[:0]
	for _, f := range files {
		t.files = append(t.files, f)
	}
	slices.SortFunc(t.files, func(a, b file) int { return strings.Compare(a.name, b.name) })
	return nil
}

func (t *tree) includePath(path string, add func(file)) error {
	name, err := t.nameOf(path)
	if err != nil {
		return err
	}
	local := filepath.Join(t.root, name)
	info, err := os.Stat(local) // a link to a file stands for its content
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the project's directory %s has no such file", t.root)
	}
	if err != nil {
		return err
	}
	if _, err := t.lstat(name); err != nil {
		return errors.New("one of its directories is a symbolic link")
	}
	switch {
	case info.Mode().IsRegular():
		add(file{FileInfo: info, name: name, explicit: true})
		return nil
	case info.IsDir():
		return t.includeDir(name, add)
	}
	return errors.New("it is not a regular file or a directory")
}

// nameOf returns a path relative to the root.
func (t *tree) nameOf(path string) (string, error) {
	if filepath.IsAbs(path) {
		parent, err := filepath.EvalSymlinks(filepath.Dir(filepath.Clean(path))) // t.root has its links resolved too
		if err != nil {
			return "", err
		}
		path, _ = filepath.Rel(t.root, filepath.Join(parent, filepath.Base(path))) // both are absolute
	}
	if !filepath.IsLocal(path) {
		return "", fmt.Errorf("it is not in the project's directory %s; copy or link it there", t.root)
	}
	return filepath.Clean(path), nil
}

// includeDir adds everything below dir. A user who includes a dataset has not agreed to upload a key that lies in it.
// The files therefore count as explicit only if dir itself is a directory of credentials.
func (t *tree) includeDir(dir string, add func(file)) error {
	explicit := credential.IsInPrivateDir(dir)
	return filepath.WalkDir(filepath.Join(t.root, dir), func(local string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, _ := filepath.Rel(t.root, local) // both are absolute
		isMetadata := entry.Name() == ".git" && name != dir
		switch {
		case isMetadata && entry.IsDir():
			return fs.SkipDir
		case isMetadata:
			return nil
		case entry.IsDir():
			t.dirs = append(t.dirs, name)
		case entry.Type().IsRegular() || entry.Type() == fs.ModeSymlink:
			info, err := entry.Info()
			if err != nil {
				return err
			}
			add(file{FileInfo: info, name: name, explicit: explicit})
		}
		return nil
	})
}
