package keeper

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// fileClockTick is the longest time for which Linux gives successive writes the same timestamp.
const fileClockTick = 10 * time.Millisecond

// setupGate holds a run's ranks until its setup has succeeded. The ranks' processes exist from the start of the run,
// so signals, checkpoints and time limits treat a slow setup like a program that is slow to start.
type setupGate struct {
	// rankInput is the standard input of all ranks, and release is the other end of that pipe.
	rankInput, release *os.File
	opened             chan struct{}
}

// newSetupGate returns a closed gate, whose files last until ctx ends.
func newSetupGate(ctx context.Context) (*setupGate, error) {
	rankInput, release, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("create a pipe for the setup: %w", err)
	}
	context.AfterFunc(ctx, func() {
		rankInput.Close()
		release.Close()
	})
	return &setupGate{rankInput: rankInput, release: release, opened: make(chan struct{})}, nil
}

// stdin returns the ranks' standard input. It is nil, which means /dev/null, for a run without a gate.
func (g *setupGate) stdin() *os.File {
	if g == nil {
		return nil
	}
	return g.rankInput
}

// open lets the ranks run their program.
func (g *setupGate) open(ranks int) error {
	close(g.opened)
	_, err := g.release.WriteString(strings.Repeat("\n", ranks))
	return err
}

// await returns once the gate is open, or ctx has ended. It returns at once for a run without a gate.
func (g *setupGate) await(ctx context.Context) error {
	if g == nil {
		return nil
	}
	select {
	case <-g.opened:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runSetup runs the gang's setup, and then opens the gate or reports the failure. It must be called after the run's
// Dispatched event was posted.
func (k *keeper) runSetup(c *launch.Config, run *linkpb.Run, gate *setupGate) {
	ended, err := k.ranks.execSetup(c, run)
	if err == nil {
		err = k.registerOutputAfterSetup(c, run)
	}
	if err == nil && ended.Exit.Code == 0 {
		time.Sleep(fileClockTick) // otherwise the program's first write to an installed file could go unnoticed
		err = gate.open(k.cfg.Ranks())
	}
	switch {
	case errors.Is(err, errNotRunning), errors.Is(err, os.ErrClosed): // the run is already ending
	case err != nil || ended.Exit.Code != 0:
		k.post(machine.SetupFailed{Attempt: machine.AttemptOf(run), Ended: ended, Err: err})
	}
}

// execSetup runs the setup as an extra command, and waits for it. All of its output goes to the standard error of the
// first rank, so that standard output has only what the program prints.
func (r *ranks) execSetup(c *launch.Config, run *linkpb.Run) (machine.Exited, error) {
	output, pipe, err := r.output.attach(0, "stderr")
	if err != nil {
		return machine.Exited{}, err
	}
	oomKills := r.group.OOMKills()
	request := spawnRequest{Attempt: machine.AttemptOf(run), Argv: c.SetupCommand(), Stdio: process.Stdio{Out: pipe, Err: pipe}}
	setup, err := r.extraCommands.spawn(request)
	pipe.Close()
	if err != nil {
		return machine.Exited{}, err
	}
	<-setup.Done()
	drainOutputs([]*rankOutput{output}, drainLimit)
	exit := setup.Exit()
	return machine.Exited{
		Exit:        exit,
		LastLine:    r.explainProcessLimit(output.lastLine()),
		OutOfMemory: exit.Code != 0 && r.group.OOMKills() > oomKills,
	}, nil
}

// registerOutputAfterSetup registers the directories that hooks.Output has left out. It returns errNotRunning if the
// run is ending, because its files may then have been handed over already.
func (k *keeper) registerOutputAfterSetup(c *launch.Config, run *linkpb.Run) error {
	dirs, err := c.OutputAfterSetup()
	k.handOverMu.Lock()
	defer k.handOverMu.Unlock()
	if ending := k.extraCommands.checkSpawn(machine.AttemptOf(run)); ending != nil {
		return ending
	}
	if err != nil {
		return fmt.Errorf("list the files that it installed: %w", err)
	}
	return spool.Register(k.cfg.AllocDir, k.dir, run, dirs)
}
