package project

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/internal/command/internal/destination"
	"github.com/gangd/gangd/internal/credential"
)

// include adds files and directories, whether or not git ignores them.
func (t *tree) include(paths []string) error {
	for _, path := range paths {
		if err := t.includePath(path); err != nil {
			return fmt.Errorf("cannot include %q: %w", path, err)
		}
	}
	t.sortFiles()
	return nil
}

func (t *tree) includePath(path string) error {
	name, err := t.nameOf(path)
	if err != nil {
		return err
	}
	local := filepath.Join(t.root, name)
	target, err := filepath.EvalSymlinks(local)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the project's directory %s has no such file", t.root)
	}
	if err != nil {
		return err
	}
	info, err := os.Stat(target)
	switch {
	case err != nil:
		return err
	case info.Mode().IsRegular(): // a link to a file stands for its content
		t.files = append(t.files, file{FileInfo: info, location: location{path: target, name: name}, explicit: true})
		return nil
	case !info.IsDir():
		return errors.New("it is not a regular file or a directory")
	}
	link, err := os.Lstat(local)
	if err != nil {
		return err
	}
	if link.IsDir() {
		return t.includeDir(location{path: target, name: name})
	}
	t.files = append(t.files, file{FileInfo: link, location: location{path: local, name: name}, explicit: true})
	if targetName, isInside := below(t.root, target); isInside {
		return t.includeDir(location{path: target, name: targetName})
	}
	return nil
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
func (t *tree) includeDir(dir location) error {
	explicit := credential.IsInPrivateDir(dir.name)
	return filepath.WalkDir(dir.path, func(local string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		relative, _ := filepath.Rel(dir.path, local) // both are absolute
		isMetadata := relative != "." && (entry.Name() == ".git" || destination.IsBookkeeping(entry.Name()))
		switch {
		case isMetadata && entry.IsDir():
			return fs.SkipDir
		case isMetadata:
			return nil
		case entry.IsDir():
			t.dirs = append(t.dirs, dir.join(relative).name)
		case entry.Type().IsRegular() || entry.Type() == fs.ModeSymlink:
			info, err := entry.Info()
			if err != nil {
				return err
			}
			t.files = append(t.files, file{FileInfo: info, location: dir.join(relative), included: true, explicit: explicit})
		}
		return nil
	})
}
