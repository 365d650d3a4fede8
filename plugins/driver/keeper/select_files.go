package keeper

import (
	"fmt"
	"path"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// selectFiles returns the files that this lane needs to resume a program with protocol
// "none", with their paths relative to the run's checkpoint directory.
func (r *ranks) selectFiles(run *linkpb.Run, m checkpoint.Manifest, files []checkpoint.File) ([]checkpoint.File, error) {
	if len(m.Shards) != int(run.GetWorld()) {
		return nil, fmt.Errorf("%w: it was saved by %d ranks, and this attempt has %d", checkpoint.ErrUnusable, len(m.Shards), run.GetWorld())
	}
	own := filesOfRanks(files, int(run.GetFirstRank()), r.cfg.Ranks())
	for i, f := range own {
		own[i].Path = path.Base(rankDir(run, f.Rank)) + "/" + f.Path
	}
	return own, nil
}
