package savedir

import (
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// views returns a function that lists a directory's files by path, and the plan's Warning.
func (m Member) views(trees []checkpoint.Tree, files []checkpoint.File) (func(dir int) map[string]checkpoint.File, string, error) {
	if m.Settings.Layout == gang.LayoutMerged || checkpoint.IsMerged(trees) {
		merged, warning := m.mergedView(trees, files)
		return func(int) map[string]checkpoint.File { return merged }, warning, nil
	}
	state := slices.DeleteFunc(slices.Clone(files), func(f checkpoint.File) bool { return f.Mode.IsDir() || f.Log || isLog(f.Path) })
	isPrivate := privateFiles(state, len(trees), m.Settings.Layout)
	needsOwner := func(f checkpoint.File) bool { return isPrivate(f) && !isTemporary(f.Path) }
	if i := slices.IndexFunc(state, needsOwner); i >= 0 && len(trees) != m.World {
		return nil, "", fmt.Errorf("%w: %d ranks each saved a file like %s, and this attempt has %d; if the program can load that, %s",
			checkpoint.ErrUnusable, len(trees), state[i].Path, m.World, gang.SetCheckpointAttribute("layout", "merged"))
	}
	shared := slices.DeleteFunc(state, isPrivate)
	return func(rank int) map[string]checkpoint.File { return rankView(rank, files, shared) }, "", nil
}

// rankView returns a rank's own files, and the shared files at paths that it lacks.
func rankView(rank int, files, shared []checkpoint.File) map[string]checkpoint.File {
	view := make(map[string]checkpoint.File)
	for _, f := range slices.Backward(shared) {
		view[f.Path] = f
	}
	parents := withParents(slices.Collect(maps.Keys(view)))
	for _, f := range files {
		if _, taken := view[f.Path]; f.Rank == rank || !taken && parents[f.Path] {
			view[f.Path] = f
		}
	}
	return dropShadowed(view)
}

// dropShadowed removes the entries below a path that another rank has saved as a file or a link.
func dropShadowed(view map[string]checkpoint.File) map[string]checkpoint.File {
	maps.DeleteFunc(view, func(name string, _ checkpoint.File) bool { return checkpoint.Shadowed(view, name) })
	return view
}

// privateFiles returns a predicate for the files that only their owner needs. By default, these are the files of
// which every rank has a counterpart. torch.distributed.checkpoint is the exception, since any rank may read any of
// its files.
func privateFiles(files []checkpoint.File, world int, layout gang.CheckpointLayout) func(checkpoint.File) bool {
	if layout != gang.LayoutAuto {
		return func(checkpoint.File) bool { return layout == gang.LayoutPerRank }
	}
	type tally struct{ all, new int }
	tallies := make(map[int]tally)
	owners := make(map[string]map[int]bool)
	for _, f := range files {
		p := maskNumbers(f.Path)
		if owners[p] == nil {
			owners[p] = make(map[int]bool)
		}
		owners[p][f.Rank] = true
		if isTemporary(f.Path) {
			continue
		}
		t := tallies[f.Rank]
		t.all++
		if !f.Old {
			t.new++
		}
		tallies[f.Rank] = t
	}
	oneEach := len(tallies) == world // every save consists of one file from each rank
	for _, t := range tallies {
		oneEach = oneEach && t == tally{tallies[0].all, 1}
	}
	return func(f checkpoint.File) bool {
		extension := path.Ext(f.Path)
		return extension != dcpData && extension != dcpMetadata && (oneEach || len(owners[maskNumbers(f.Path)]) == world)
	}
}
