package hooks

import (
	"context"
	"fmt"

	"github.com/gangd/gangd/plugins/driver/keeper/checkpoints"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// PartialOutput registers a run's output directories, so that they are kept however it ends.
type PartialOutput struct{ launch.RunOnly }

func (PartialOutput) PrepareRun(_ context.Context, d *launch.RunDraft) error {
	dirs := append(d.OutputDirs(), checkpoints.PartialOutputDirs(d.Lane, d.Task, d.Run)...)
	if err := spool.Register(d.Lane.AllocDir, d.LaneDir, d.Run, dirs); err != nil {
		return fmt.Errorf("register the output directories: %w", err)
	}
	return nil
}
