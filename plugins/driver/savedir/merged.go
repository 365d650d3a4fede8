package savedir

import (
	"fmt"
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

var chooseLayout = "if they are independent, " + gang.SetCheckpointAttribute("layout", "per_rank") + `, or else "merged"`

// mergedView returns the member's directory in the merged layout, and a warning if members may unknowingly get each
// other's state. Different contents under one name are not an error, because replicas of one model rarely serialize
// to equal bytes, and so are indistinguishable from independent shards.
func (m Member) mergedView(trees []checkpoint.Tree, files []checkpoint.File) (map[string]checkpoint.File, string) {
	view := dropShadowed(checkpoint.Merge(trees, files))
	if m.ChoseMerged {
		return view, ""
	}
	replaced := slices.DeleteFunc(slices.Clone(files), func(f checkpoint.File) bool {
		latest, kept := view[f.Path]
		sameContent := latest.SHA256 == f.SHA256 && latest.Target == f.Target
		return !kept || sameContent || f.Log || isLog(f.Path) || isTemporary(f.Path)
	})
	if len(replaced) == 0 {
		if m.MaybeIndependent && !m.savedAll(files) {
			return view, "members resumed with each other's checkpoint files; " + chooseLayout
		}
		return view, ""
	}
	// A version from an earlier save may have been replaced on purpose, so it is never restored in place of the latest.
	old := slices.IndexFunc(replaced, func(f checkpoint.File) bool { return f.Old })
	outcome := "all resumed with the latest"
	if m.PreferOwn && len(trees) == m.World {
		saved := slices.DeleteFunc(slices.Clone(files), func(f checkpoint.File) bool { return f.Rank != m.First || f.Old })
		maps.Copy(view, checkpoint.Merge(trees, saved))
		outcome = "each resumed with its own"
		if old >= 0 {
			outcome = "those that did not write it in the last save resumed with the latest"
		}
	}
	return dropShadowed(view), fmt.Sprintf("members saved different versions of %q, and %s; %s", shorten(replaced[max(old, 0)].Path), outcome, chooseLayout)
}

// savedAll reports whether the member itself saved an identical copy of each file.
func (m Member) savedAll(files []checkpoint.File) bool {
	ownFiles := make(map[string]checkpoint.File)
	for _, f := range files {
		if f.Rank == m.First {
			ownFiles[f.Path] = f
		}
	}
	return !slices.ContainsFunc(files, func(f checkpoint.File) bool {
		ownFile, saved := ownFiles[f.Path]
		return !saved || ownFile.SHA256 != f.SHA256 || ownFile.Target != f.Target
	})
}
