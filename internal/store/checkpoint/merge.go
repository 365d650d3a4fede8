package checkpoint

import (
	"path"
	"slices"
)

// MaxEntries limits the files, links and subdirectories of a checkpoint directory.
const MaxEntries = 100_000

// Removals maps each deleted path to the time at which it last existed, in the same unit as File.Seen.
type Removals map[string]int64

// Covers reports whether the version of a path that was seen at the given time has been deleted, either directly or
// with a parent directory.
func (r Removals) Covers(name string, seen int64) bool {
	for ; name != "."; name = path.Dir(name) {
		if at, known := r[name]; known && at >= seen {
			return true
		}
	}
	return false
}

// IsMerged reports whether the trees are parts of one directory.
func IsMerged(trees []Tree) bool {
	return slices.ContainsFunc(trees, func(t Tree) bool { return t.Merged })
}

// Merge returns the files that a shared file system would hold: the latest version of each path, unless one of the
// trees has deleted it since.
func Merge(trees []Tree, files []File) map[string]File {
	removed := Removals{}
	for _, t := range trees {
		for name, at := range t.Removed {
			removed[name] = max(removed[name], at)
		}
	}
	merged := make(map[string]File)
	for _, f := range files {
		if other, taken := merged[f.Path]; (!taken || f.Seen > other.Seen) && !removed.Covers(f.Path, f.Seen) {
			merged[f.Path] = f
		}
	}
	return merged
}
