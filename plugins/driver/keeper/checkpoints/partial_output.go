package checkpoints

import (
	"fmt"
	"path/filepath"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// PartialOutputDirs returns the checkpoint directories of a run if nothing else would keep their latest
// content after a failure: the gang has no checkpoint block, or its program is not retried.
func PartialOutputDirs(c lane.Config, task taskdir.Dir, run *linkpb.Run) (dirs []taskdir.OutputDir) {
	if c.Resident() || !run.GetCheckpointsArePartialOutput() {
		return nil
	}
	m := newMember(c, task, run)
	if m.Settings.SharedDir != "" {
		return nil // the files stay where they are
	}
	for _, rank := range m.Dirs() {
		base, parent := m.parent(rank)
		name := filepath.Join(parent, savedir.Base)
		dirs = append(dirs, taskdir.OutputDir{
			Base: base, Name: name, Suffix: fmt.Sprintf(".rank-%d", rank), Resumable: run.GetResumes(),
			Paths: []string{filepath.Join(base, name), filepath.Join(checkpointMount, savedir.Base)},
		})
	}
	return dirs
}
