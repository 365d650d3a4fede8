package keeper

import (
	"context"
	"syscall"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/plugins/driver/keeper/checkpoints"
	"github.com/gangd/gangd/plugins/driver/keeper/gpus"
	"github.com/gangd/gangd/plugins/driver/keeper/hooks"
	"github.com/gangd/gangd/plugins/driver/keeper/independence"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/launchers"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/models"
	"github.com/gangd/gangd/plugins/driver/process"
)

// assemble creates the components that prepare and run the ranks, and returns the hooks in the order in which they run.
func (k *keeper) assemble(spawner *process.Spawner) []launch.Hook {
	log := k.log
	warn := k.output.warn
	group := k.self.Group
	awaitStore := func(ctx context.Context, run *linkpb.Run) context.Context { return k.withStoreWait(ctx, run, false) }
	pins := &models.Pins{Spawner: spawner, Post: k.post}
	k.parking = &models.Parking{Lane: k.cfg, Pins: pins, Spawner: spawner, Group: group, Post: k.post, Warn: warn, Log: log}
	k.downloads = &hooks.Downloads{Lane: k.cfg, AwaitStore: awaitStore, Log: log}
	k.checkpoints = &checkpoints.Uploader{Lane: k.cfg, Post: k.post, Log: log, Processes: func() []int { return k.ranks.remainingPIDs() }}
	k.extraCommands.spawner = spawner
	k.ranks = &ranks{
		dir: k.dir, cfg: k.cfg, group: group, spawner: spawner, extraCommands: k.extraCommands,
		output: k.output, post: k.post, postDiscards: k.parking.PostDiscards, log: log,
		children: make(map[int]*process.Child), conns: make(map[int]*runner.Conn),
	}
	k.independence = &independence.Hook{Processes: k.ranks.lanePIDs}
	return []launch.Hook{
		k.downloads, // comes first because it may take long, and earlier checks would be stale afterwards
		hooks.AllocID{},
		pins,
		k.parking,
		&hooks.Isolation{Spawner: spawner}, // keeps the pinned files visible, and sets the user for the later hooks
		hooks.Overrides{AwaitStore: awaitStore},
		hooks.Image{Spawner: spawner}, // adds the image's entrypoint and user to the program
		hooks.TenantCache{Spawner: spawner},
		hooks.Rendezvous{},
		&hooks.MasterPort{},
		&gpus.Hook{NVML: k.openNVML, Group: group, Warn: warn, Spawner: spawner, Root: "/"},
		models.FileCheck{Pins: pins},
		hooks.Directories{Checkpoints: k.checkpoints, Spawner: spawner, Warn: warn},
		hooks.Inputs{AwaitStore: awaitStore},
		hooks.MPI{Spawner: spawner, Shell: k.extraCommands.shellRunner, Post: k.post, Warn: warn},
		launchers.Hook{Processes: k.ranks.lanePIDs, Post: k.post},
		k.independence,
		hooks.NUMA{Root: "/"},
		hooks.JobspecFiles{}, // needs the complete environment
		hooks.Containers{},   // needs all mounts and files
		hooks.Output{},       // records the existing files, so that they are not mistaken for output
	}
}

// prepare prepares the lane, and starts a resident runner.
func (k *keeper) prepare(ctx context.Context, a machine.Prepare) error {
	k.output.secrets.Store(secretsOf(a.For))
	if a.AfterReset && k.resetter.err != nil {
		return k.resetter.err
	} else if !a.AfterReset && k.cfg.Resettable() && len(a.For.GetOverrides()) > 0 {
		k.resetter.recordBaseline(k.cfg)
	}
	k.resetter.vacant.Store(false)
	c, err := k.hooks.PrepareLane(ctx, a)
	for local := 0; err == nil && k.cfg.Resident() && local < k.cfg.Ranks(); local++ {
		err = k.ranks.startResident(ctx, c, local)
	}
	return err
}

// startRun dispatches a run and posts the result. It then runs the gang's setup, if there is one.
func (k *keeper) startRun(ctx context.Context, a machine.Dispatch) {
	dispatched, gate := k.dispatch(ctx, a)
	c := k.hooks.Latest()
	k.post(dispatched)
	if dispatched.Err == nil && gate != nil {
		k.runSetup(c, a.Run, gate)
	}
}

// dispatch prepares a run, and sends it to all ranks. If the gang has a setup, they wait at the returned gate.
func (k *keeper) dispatch(ctx context.Context, a machine.Dispatch) (machine.Dispatched, *setupGate) {
	k.runCleanups.Wait() // the run must not see the files of the gang before it
	c, err := k.hooks.PrepareRun(ctx, a)
	var gate *setupGate
	if err == nil && c.SetupCommand() != nil {
		gate, err = newSetupGate(ctx)
	}
	if err == nil {
		err = k.ranks.run(c, a.Run, gate)
	}
	e := machine.Dispatched{Attempt: machine.AttemptOf(a.Run), Err: err}
	if err == nil {
		e.MasterPort, e.RshTicket = c.StartServing()
		e.RestoreWarning = c.RestoreWarning()
	}
	return e, gate
}

// stopRun ends a run's extra commands and its hooks' background work. It does not delete the run's files.
func (k *keeper) stopRun() {
	k.extraCommands.close(syscall.SIGKILL)
	k.cancelRun()
}

// withStoreWait returns a context in which blob transfers wait out an outage of the store instead of failing. The
// leader limits the wait by cancelling the run. isResult is true for the upload of a result.
func (k *keeper) withStoreWait(ctx context.Context, run *linkpb.Run, isResult bool) context.Context {
	return blob.WithOutageWait(ctx, func(err error) { k.post(machine.StoreWaiting{Run: run, Result: isResult, Err: err}) })
}
