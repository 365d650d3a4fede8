// Package hooks implements launch.Hook for isolation, overrides, images, inputs, directories, NUMA and MPI. A hook
// depends only on the draft and on its own exported fields. The keeper defines the order of the hooks.
package hooks

import (
	"context"

	"github.com/gangd/gangd/plugins/driver/keeper/checkpoints"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

// Directories creates the directories for results and checkpoints.
type Directories struct {
	Checkpoints *checkpoints.Uploader
	Spawner     *process.Spawner
	Warn        func(string)
}

func (Directories) PrepareLane(_ context.Context, _ machine.Prepare, d *launch.LaneDraft) error {
	return d.Task.MakePrivate(taskdir.Output, taskdir.Checkpoints)
}

func (h Directories) PrepareRun(ctx context.Context, d *launch.RunDraft) error {
	output := taskdir.RunOutput(d.Run)
	saves := taskdir.RunCheckpoints(d.Run)
	d.OnCleanup(func() { d.Task.Remove(d.Log, output, saves) })
	if d.Lane.Resident() {
		return d.Task.MakePrivate(output, saves)
	}
	if err := d.Task.MakePrivate(output); err != nil {
		return err
	}
	dirs, err := h.Checkpoints.OpenDirs(ctx, d.Task, d.Run, d.Restored)
	if err != nil {
		return err
	}
	d.OnCleanup(h.Checkpoints.CloseDirs)
	d.CheckpointDirs = dirs.OutputDirs()
	if warning := d.Restored.Warning(); warning != "" {
		h.Warn(warning)
	}
	d.EnterRank = func(local int) map[string]string { return dirs.Expose(h.Spawner, local, d.Program.Env["TMPDIR"] == "") }
	d.BindInLauncher = dirs.BindInLauncher
	return nil
}
