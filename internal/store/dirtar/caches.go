package dirtar

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

var (
	// cacheNames are directories that tools create for their own use. A clone's .git may also hold credentials.
	cacheNames = []string{".cache", ".git", "__pycache__", "node_modules"}
	// cacheMarkers are entries by which a directory declares itself a cache or a Conda environment.
	cacheMarkers = []string{"CACHEDIR.TAG", "conda-meta"}
	// venvEntries make up a Python virtual environment. Programs sometimes write their results beside them.
	venvEntries = []string{venvMarker, "bin", "etc", "include", "lib", "lib64", "man", "share", ".gitignore", ".lock", "CACHEDIR.TAG"}
)

const venvMarker = "pyvenv.cfg"

// isHiddenInHome reports whether name is, or is below, a hidden entry at the top of a home directory.
func (b Baseline) isHiddenInHome(name string) bool {
	return b["."].Home && name != "." && strings.HasPrefix(name, ".")
}

// isCache reports whether a new entry is a cache or an environment, or a part of one.
func (b Baseline) isCache(dir *os.Root, name string, isDir bool) bool {
	parent, base := path.Split(name)
	has := func(folder, entry string) bool {
		_, err := dir.Lstat(path.Join(folder, entry))
		return err == nil
	}
	switch {
	case b["."].KeepsCaches:
		return false
	case slices.Contains(venvEntries, base) && has(parent, venvMarker):
		return true
	case !isDir:
		return false
	case slices.Contains(cacheNames, base):
		return true
	case has(name, venvMarker):
		entries, err := ReadDir(dir, name)
		return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !slices.Contains(venvEntries, e.Name()) })
	}
	return slices.ContainsFunc(cacheMarkers, func(marker string) bool { return has(name, marker) })
}

// InCache reports whether name is a new cache or environment, or is below one.
func (b Baseline) InCache(dir *os.Root, name string) bool {
	if b.isHiddenInHome(name) {
		return true
	}
	if b == nil || name == "." || b.Has(name) {
		return false
	}
	info, err := dir.Lstat(name)
	return b.InCache(dir, path.Dir(name)) || err == nil && b.isCache(dir, name, info.IsDir())
}
