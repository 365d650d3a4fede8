package savedir

import (
	"fmt"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// ambiguityWarning returns a warning about a restored path whose content may not be what the program expects, or "".
// dirRank is the first rank that uses the checkpoint directory, and restoredFiles holds the files that are restored into
// that directory, keyed by path. savedTrees holds what each rank saved.
func (m Member) ambiguityWarning(dirRank int, restoredFiles map[string]checkpoint.File, savedTrees []checkpoint.Tree) string {
	replaced := func(f checkpoint.File) bool {
		got, restored := restoredFiles[f.Path]
		otherVersion := restored && got.Rank != dirRank && got.SHA256 != f.SHA256
		return otherVersion && !f.Log && !isLog(f.Path) && !isTemporary(f.Path)
	}
	merged := m.Settings.Layout == gang.LayoutMerged || checkpoint.IsMerged(savedTrees) // mergedView reports its own conflicts
	for rank, t := range savedTrees {
		for _, f := range t.Files {
			if !merged && replaced(f) {
				return fmt.Sprintf("ranks saved different versions of %q, and the other ranks resumed with that of rank %d", shorten(f.Path), restoredFiles[f.Path].Rank)
			}
		}
		for _, f := range t.Touched {
			if rank == dirRank && replaced(f) {
				return fmt.Sprintf("a rank touched or rewrote %q without changing it, and resumed with the version of rank %d", shorten(f.Path), restoredFiles[f.Path].Rank)
			}
		}
		for _, folder := range t.Superseded { // omitted from the save because of keep = "newest"
			if _, restored := restoredFiles[folder]; restored {
				return fmt.Sprintf("the restored folder %q lacks the files of rank %d; %s", shorten(folder), rank, gang.SetCheckpointAttribute("keep", "all"))
			}
		}
	}
	return ""
}
