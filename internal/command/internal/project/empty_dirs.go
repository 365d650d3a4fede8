package project

import (
	"context"
	"os"
	"path/filepath"
	"slices"
)

// listDirs adds a repository's directories that are not ignored. git lists only files, so this walks the
// tree one level at a time, and never enters an ignored directory.
func (t *tree) listDirs(ctx context.Context, repo repository, dir location) error {
	for level := []string{"."}; len(level) > 0; {
		var children []string
		for _, name := range level {
			t.dirs = append(t.dirs, dir.join(name).name)
			found, err := subdirectories(repo.dir, name)
			if err != nil {
				return err
			}
			children = append(children, found...)
		}
		ignored, err := repo.ignored(ctx, children)
		if err != nil {
			return err
		}
		level = slices.DeleteFunc(children, func(name string) bool { return ignored[name] || t.isLeftOut(dir, name+"/") })
	}
	return nil
}

// subdirectories returns names relative to root. It omits nested repositories, which have their own ignore rules.
func subdirectories(root, dir string) ([]string, error) {
	entries, err := os.ReadDir(filepath.Join(root, dir))
	var names []string
	for _, entry := range entries {
		name := filepath.Join(dir, entry.Name())
		if entry.IsDir() && entry.Name() != ".git" && !isRepository(filepath.Join(root, name)) {
			names = append(names, name)
		}
	}
	return names, err
}

// keepEmptyDirs fills hasFiles, and drops the directories that the path of a file implies.
func (t *tree) keepEmptyDirs() {
	t.hasFiles = map[string]bool{".": true}
	for _, f := range t.files {
		for name := f.name; !t.hasFiles[name]; name = filepath.Dir(name) {
			t.hasFiles[name] = true
		}
	}
	t.dirs = slices.DeleteFunc(t.dirs, func(dir string) bool { return t.hasFiles[dir] })
	slices.Sort(t.dirs)
	t.dirs = slices.Compact(t.dirs) // an included directory may have been listed already
}
