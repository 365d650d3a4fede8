package savedir

import (
	"fmt"
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/store/checkpoint"
)

// mergedView returns the member's directory in the merged layout, and a warning if members may get each other's state unawares.
// Different contents under one name are no error, because replicas of one model rarely serialize to equal bytes, and so
// cannot be told from independent shards.
func (m Member) mergedView(trees []checkpoint.Tree, files []checkpoint.File) (map[string]checkpoint.File, string) {
	view := dropShadowed(checkpoint.Merge(trees, files))
	replaced := slices.DeleteFunc(slices.Clone(files), func(f checkpoint.File) bool {
		latest, kept := view[f.Path]
		return !kept || latest.SHA256 == f.SHA256 && latest.Target == f.Target || f.Log || isLog(f.Path) || isTemporary(f.Path)
	})
	if len(replaced) == 0 {
		if m.PreferOwn && slices.ContainsFunc(files, func(f checkpoint.File) bool { return f.Rank != m.First }) {
			return view, `members resumed with each other's checkpoint files; ` +
				`set gangd_checkpoint_layout to "per_rank" if they are independent, or else to "merged"`
		}
		return view, ""
	}
	// A version from an earlier save may have been replaced on purpose.
	i := slices.IndexFunc(replaced, func(f checkpoint.File) bool { return !f.Old })
	outcome := "all resumed with the latest"
	if i >= 0 && m.PreferOwn && len(trees) == m.World {
		saved := slices.DeleteFunc(slices.Clone(files), func(f checkpoint.File) bool { return f.Rank != m.First })
		maps.Copy(view, checkpoint.Merge(trees, saved))
		outcome = "each resumed with its own, but with the others' files at paths that it lacked"
	}
	f := replaced[max(i, 0)]
	return dropShadowed(view), fmt.Sprintf(`members saved different versions of %q, and %s; `+
		`if they are independent, set the checkpoint layout (gangd_checkpoint_layout in a Nomad job) to "per_rank"`, shorten(f.Path), outcome)
}
