package savedir

import (
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// pendingSave is the state that a Dir adopts once a snapshot is committed.
type pendingSave struct {
	step, burst int
	history     history
}

// Seal ends the save of a step, and returns a tree with the entries of the last Scan. The tree lacks link targets and
// new contents.
func (d *Dir) Seal(step int) checkpoint.Tree {
	written := d.completedFiles()
	if d.settings.KeepNewest {
		d.markSuperseded(written)
	}
	d.pending = &pendingSave{step: step, burst: d.burst, history: history{newFiles: len(written)}}
	d.settled = true

	tree := checkpoint.Tree{Merged: d.settings.Layout == gang.LayoutMerged, External: d.settings.SharedDir != ""}
	if tree.External {
		return tree
	}
	tree.Ranks = d.ranks
	tree.Histories = d.storedHistories()
	if tree.Merged {
		tree.Removed = maps.Clone(d.removed)
		tree.MaybeShard = !d.choseMerged
	}
	paths := d.savedPaths()
	tree.Superseded = d.omittedFolders(paths)
	for _, name := range paths {
		f := d.describe(name)
		_, isNew := slices.BinarySearch(written, name)
		f.Old = !isNew
		tree.Files = append(tree.Files, f)
	}
	return tree
}

// describe returns the tree entry for a path.
func (d *Dir) describe(name string) checkpoint.File {
	e := d.entries[name]
	f := checkpoint.File{
		Rank: d.Rank, Path: name, Content: e.content,
		Seen: e.seenAt, Mode: e.mode, Modified: e.modified, Log: d.background.logs[name],
	}
	if e.mode.IsRegular() && e.links > 1 {
		f.Inode = e.file.Inode
	}
	return f
}

// savedPaths returns the sorted paths that this directory contributes to a checkpoint.
func (d *Dir) savedPaths() []string {
	var names, superseded []string
	for name, e := range d.entries {
		switch {
		case !e.savedHere() || isPartial(name) && !d.final:
		case e.superseded:
			superseded = append(superseded, name)
		default:
			names = append(names, name)
		}
	}
	return slices.Sorted(maps.Keys(withParents(d.withLinkTargets(names, superseded))))
}

// isOptional reports whether a file may be left out of a snapshot if it cannot be read consistently.
func (d *Dir) isOptional(name string) bool {
	return isLog(name) || d.background.logs[name] || d.background.replacesState(name) && name != d.background.stateFile
}
