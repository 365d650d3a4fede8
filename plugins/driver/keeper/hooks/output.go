package hooks

import (
	"context"
	"fmt"

	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// Output registers the directories in which a run writes, so that its files are kept however the run ends. It records
// their existing content, so it must follow every hook that creates files.
type Output struct{ launch.RunOnly }

func (Output) PrepareRun(_ context.Context, d *launch.RunDraft) error {
	if d.Lane.Resident() && d.Run.GetVideo() {
		return nil // only a runner's validated result may leave the node
	}
	dirs, err := d.OutputDirs()
	d.Output = dirs
	if d.Overrides.Setup != "" {
		dirs = launch.OutputDuringSetup(dirs)
	}
	if err == nil {
		err = spool.Register(d.Lane.AllocDir, d.LaneDir, d.Run, dirs)
	}
	if err != nil {
		return fmt.Errorf("register the output directories: %w", err)
	}
	return nil
}
