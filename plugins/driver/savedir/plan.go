package savedir

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// ParentName returns the name of a directory's parent within the run's directory.
func ParentName(rank int) string { return fmt.Sprintf("rank-%d", rank) }

func pathOf(rank int, name string) string { return path.Join(ParentName(rank), Base, name) }

// Member describes the ranks of one node. It has Ranks of the gang's World ranks, starting at First. Local saves
// store it as JSON under its Go field names.
type Member struct {
	First, Ranks, World int
	GPUs                int
	Settings            taskconfig.Checkpoint
	// PreferOwn restores the member's own version of each file that it wrote in the last save, in the merged layout.
	PreferOwn bool
	// MaybeIndependent enables a warning about any file from another member, because the allocations of a Nomad job
	// need not be one program.
	MaybeIndependent bool
	// ChoseMerged is true if the gang itself, and not its template, set the merged layout.
	ChoseMerged bool
}

// DirOf returns the first of the ranks that share a directory with the given rank, or -1 if that rank is on another node.
func (m Member) DirOf(rank int) int {
	switch {
	case rank < m.First || rank >= m.First+m.Ranks:
		return -1
	case m.Settings.Layout == gang.LayoutMerged:
		return m.First
	}
	return rank
}

// Dirs returns the first rank of each directory.
func (m Member) Dirs() (ranks []int) {
	for rank := m.First; rank < m.First+m.Ranks; rank++ {
		if m.DirOf(rank) == rank {
			ranks = append(ranks, rank)
		}
	}
	return ranks
}

// Plan distributes a checkpoint among a member's directories. The zero value is a fresh start.
type Plan struct {
	// Downloads lists each needed copy of a regular file, with its path relative to the run's directory.
	Downloads []checkpoint.File
	// Warning describes a path that may not be restored as the program left it, or is empty.
	Warning string

	placements map[int][]placement // keyed by the directory's first rank; parents come before their children
	// histories is nil if a different number of ranks saved the checkpoint.
	histories map[int]history
}

// placement is one entry of a directory.
type placement struct {
	checkpoint.File
	// source is the path of the download for a regular file. The file is either that download or a hard link to it.
	source string
	origin origin
	// shared is true if other directories link to the same source.
	shared bool
}

// Plan chooses the files of each directory. trees has one tree for each rank that saved
// them. The error wraps checkpoint.ErrUnusable.
func (m Member) Plan(trees []checkpoint.Tree, savedAt time.Time) (Plan, error) {
	p := Plan{placements: make(map[int][]placement)}
	files := checkpoint.Files(trees)
	view, warning, err := m.views(trees, files)
	if err != nil {
		return p, err
	}
	p.Warning = warning
	if len(trees) == m.World {
		p.histories = m.histories(trees, savedAt)
	}
	for _, dir := range m.Dirs() {
		content := view(dir)
		p.Warning = cmp.Or(p.Warning, m.ambiguityWarning(dir, content, trees))
		for _, f := range content {
			placed := placement{File: f, origin: borrowed}
			savedHere := m.DirOf(f.Rank%m.World) == dir
			if savedHere && p.histories != nil {
				placed.origin = own
			} else if savedHere {
				placed.origin = inherited
			}
			p.placements[dir] = append(p.placements[dir], placed)
		}
		slices.SortFunc(p.placements[dir], func(a, b placement) int { return checkpoint.NaturalOrder(a.Path, b.Path) })
	}
	p.chooseSources(m.Dirs(), privateCopyBytes)
	return p, nil
}

func (m Member) histories(trees []checkpoint.Tree, savedAt time.Time) map[int]history {
	all := make(map[int]history)
	once := []saves.Write{{Begin: savedAt.UnixMilli(), End: savedAt.UnixMilli()}}
	// The stored numbers apply only if the ranks are divided among directories as before.
	numbered := !slices.ContainsFunc(trees, func(t checkpoint.Tree) bool { return len(t.Files) > 0 && t.Ranks != m.ranksPerDir() })
	for rank, t := range trees {
		h := all[m.DirOf(rank)]
		for _, f := range t.Files {
			if !f.Old {
				h.newFiles++
			}
			if !f.Old && !numbered && !isTemporary(f.Path) && !isLog(f.Path) { // the checkpoint counts as the first save
				h.series = append(h.series, checkpoint.History{Name: f.Path, Files: 1, Number: 1, Writes: once})
			}
		}
		if numbered {
			h.series = append(h.series, t.Histories...)
		}
		all[m.DirOf(rank)] = h
	}
	return all
}

func (m Member) ranksPerDir() int { return m.Ranks / len(m.Dirs()) }
