package savedir

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/store/checkpoint"
)

// privateCopyBytes limits the space that a node spends on giving every rank its own copy of restored files.
const privateCopyBytes = 1 << 30

// restoredFile is one regular file of a checkpoint, with all its paths on a node.
type restoredFile struct {
	checkpoint.File
	// dirs lists the directories that have the file. The directory that saves it comes first, if it is on this node.
	dirs       []int
	placements map[int][]*placement
}

// groupFiles returns the plan's regular files, smallest first.
func (p *Plan) groupFiles(dirs []int) (files []*restoredFile) {
	known := make(map[checkpoint.File]*restoredFile)
	for _, dir := range dirs {
		for i, placed := range p.placements[dir] {
			if !placed.Mode.IsRegular() {
				continue
			}
			identity := placed.File
			if placed.Inode != 0 {
				identity = checkpoint.File{Rank: placed.Rank, Inode: placed.Inode, Content: placed.Content}
			}
			f := known[identity]
			if f == nil {
				f = &restoredFile{File: placed.File, placements: make(map[int][]*placement)}
				known[identity] = f
				files = append(files, f)
			}
			switch {
			case f.placements[dir] != nil:
			case placed.origin >= borrowed:
				f.dirs = append(f.dirs, dir)
			default:
				f.dirs = slices.Insert(f.dirs, 0, dir)
			}
			f.placements[dir] = append(f.placements[dir], &p.placements[dir][i])
		}
	}
	slices.SortStableFunc(files, func(a, b *restoredFile) int { return cmp.Compare(a.Bytes, b.Bytes) })
	return files
}

// chooseSources decides which restored files are downloaded, and which are hard links. Every directory gets its own
// copy of each file, until budgetBytes is used up. Beyond that, the directories that are expected only to read a file
// share one copy.
func (p *Plan) chooseSources(dirs []int, budgetBytes int64) {
	for _, f := range p.groupFiles(dirs) {
		first := f.placements[f.dirs[0]][0]
		budgetBytes -= f.Bytes * int64(len(f.dirs)-1)
		private := 0 // counts the directories whose copy is not shared
		switch {
		case budgetBytes >= 0:
			private = len(f.dirs)
		case first.origin == own || first.origin == inherited || f.Rank == 0: // the first rank of a new node may write the same files as rank 0
			private = 1
		}
		source := f.File
		for i, dir := range f.dirs {
			if i <= private {
				source.Path = pathOf(dir, f.placements[dir][0].Path)
				p.Downloads = append(p.Downloads, source)
			}
			for _, placed := range f.placements[dir] {
				placed.source = source.Path
				placed.shared = i >= private && len(f.dirs)-private > 1
				if placed.origin == borrowed && len(f.dirs) > 1 {
					placed.origin = replica
				}
			}
		}
	}
}
