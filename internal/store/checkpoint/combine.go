package checkpoint

import (
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/gangd/gangd/gangd/client"
)

// combine returns the trees as one directory, keyed by path. Unless the trees are merged, no file is lost: if two
// ranks have used the same path, each rank gets a subdirectory.
func combine(trees []Tree) (dir map[string]File, perRank bool) {
	files := Files(trees)
	if IsMerged(trees) {
		dir = Merge(trees, files)
		maps.DeleteFunc(dir, func(name string, _ File) bool { return Shadowed(dir, name) })
		if slices.ContainsFunc(trees, func(t Tree) bool { return t.MaybeShard }) {
			addConflicts(dir, files)
		}
		return dir, false
	}
	dir = make(map[string]File)
	for _, f := range files {
		other, taken := dir[f.Path]
		perRank = perRank || taken && !(f.Mode.IsDir() && other.Mode.IsDir())
		dir[f.Path] = f
	}
	if !perRank && !slices.ContainsFunc(files, func(f File) bool { return Shadowed(dir, f.Path) }) {
		return dir, false
	}
	clear(dir)
	for _, f := range files {
		dir[fmt.Sprintf("rank-%d/%s", f.Rank, f.Path)] = f
	}
	return dir, true
}

// addConflicts adds the file versions that the merge has hidden, under the name PATH.rank-N.
func addConflicts(dir map[string]File, files []File) {
	for _, f := range files {
		latest, exists := dir[f.Path]
		if !exists || f.Mode.IsDir() || latest.SHA256 == f.SHA256 && latest.Target == f.Target {
			continue
		}
		name := f.Path
		for dir[name].Path != "" {
			name += fmt.Sprintf(".rank-%d", f.Rank)
		}
		dir[name] = f
	}
}

// Shadowed reports whether a parent of name is a file or a link in dir.
func Shadowed(dir map[string]File, name string) bool {
	for name = path.Dir(name); name != "."; name = path.Dir(name) {
		if parent, exists := dir[name]; exists && !parent.Mode.IsDir() {
			return true
		}
	}
	return false
}

// describeFiles returns the sorted entries of a directory whose contents belong to the checkpoint at p.
func describeFiles(p Point, dir map[string]File) []client.CheckpointFile {
	entries := make([]client.CheckpointFile, 0, len(dir))
	firstLinks := make(map[File]string)
	for _, name := range slices.Sorted(maps.Keys(dir)) {
		f := dir[name]
		e := client.CheckpointFile{Path: name, Mode: uint32(f.Mode.Perm()), Modified: f.Modified}
		switch inode := (File{Rank: f.Rank, Inode: f.Inode, Content: f.Content}); {
		case f.Mode.IsDir():
			e.Type = client.FileDirectory
		case !f.Mode.IsRegular():
			e.Type = client.FileSymlink
			e.Target = f.Target
		case firstLinks[inode] != "":
			e.Type = client.FileHardLink
			e.Target = firstLinks[inode]
		default:
			e.Type = client.FileRegular
			e.Key = f.key(p)
			e.SHA256 = f.SHA256
			e.Bytes = f.Bytes
			if f.Inode != 0 {
				firstLinks[inode] = name
			}
		}
		entries = append(entries, e)
	}
	return entries
}
