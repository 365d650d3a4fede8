package keeper

import (
	"io/fs"
	"path/filepath"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

const envCheckpointDir = "GANGD_CHECKPOINT_DIR"

// rankDir is a rank's checkpoint directory, relative to the task directory.
func rankDir(run *linkpb.Run, rank int) string {
	return filepath.Join(runCheckpointDir(run), savedir.Name(rank))
}

func (r *ranks) member(run *linkpb.Run) savedir.Member {
	return savedir.Member{First: int(run.GetFirstRank()), Ranks: r.cfg.Ranks(), World: int(run.GetWorld()), Settings: machine.CheckpointSettings(r.cfg)}
}

// openCheckpointDirs prepares the directories of a run with protocol "none", once
// the plan's files are downloaded.
func (r *ranks) openCheckpointDirs(run *linkpb.Run, plan savedir.Plan) error {
	root, err := openDir(r.cfg.TaskDir, runCheckpointDir(run))
	if err != nil {
		return err
	}
	defer root.Close()
	r.collector.mu.Lock()
	defer r.collector.mu.Unlock()
	if r.collector.dirs, err = r.member(run).Open(root, filepath.Join(r.cfg.TaskDir, runCheckpointDir(run)), plan); err != nil {
		return err
	}
	return fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return own(root, name, r.user)
	})
}
