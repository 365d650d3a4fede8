package keeper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"
	"syscall"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/rsh"
)

// maxExtraCommands limits the extra commands that run concurrently in a lane. Their children do not count.
const maxExtraCommands = 64

var (
	errSpawnLimit = fmt.Errorf("the lane already runs %d further commands, which is the limit; wait for one to end", maxExtraCommands)
	errNotRunning = errors.New("the lane is not running this attempt")
)

// spawnRequest describes an extra command to run in a running lane.
type spawnRequest struct {
	Attempt runner.Attempt
	// Argv is used unchanged. If the program cannot be found or executed, the process reports that itself, and exits.
	Argv []string
	// Stdio is not closed by spawn. The caller closes it.
	Stdio process.Stdio
	// TerminalType is the value of the TERM variable. If it is empty, the command's environment is unchanged.
	TerminalType string
}

// extraProcess is the process of an extra command. Its exit does not affect the gang.
type extraProcess struct {
	*process.Child
	terminal bool
}

// extraCommands starts and tracks the commands that run beside the ranks of the current attempt. `gangd exec` and
// mpirun request them.
type extraCommands struct {
	spawner *process.Spawner

	// mu is held from the check of the attempt to the fork, so nothing starts after close.
	mu      sync.Mutex
	attempt runner.Attempt // zero between attempts
	refusal error
	exec    launch.Exec
	gate    *setupGate // nil unless the attempt has a setup
	running map[*extraProcess]bool
}

// spawn starts a process with the user, cgroup, isolation, environment, directories and image or
// launcher of local rank 0. The process ends with the attempt at the latest.
func (s *extraCommands) spawn(request spawnRequest) (*extraProcess, error) {
	command, err := s.command(request)
	if err != nil {
		return nil, err
	}
	prepared, err := s.spawner.Prepare(command)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.attempt != request.Attempt {
		return nil, errNotRunning
	}
	maps.DeleteFunc(s.running, func(p *extraProcess, _ bool) bool { return p.Exited() })
	if len(s.running) >= maxExtraCommands {
		return nil, errSpawnLimit
	}
	child, err := prepared.StartWith(request.Stdio)
	if err != nil {
		return nil, err
	}
	p := &extraProcess{Child: child, terminal: request.Stdio.Terminal}
	s.running[p] = true
	return p, nil
}

func (s *extraCommands) command(request spawnRequest) (c process.Command, err error) {
	s.mu.Lock()
	attempt := s.attempt
	refusal := s.refusal
	exec := s.exec
	s.mu.Unlock()
	switch {
	case attempt == (runner.Attempt{}) || attempt != request.Attempt:
		return c, errNotRunning
	case refusal != nil:
		return c, refusal
	case len(request.Argv) == 0:
		return c, errors.New("no command specified")
	}
	return exec(request.Argv, request.TerminalType), nil
}

// checkSpawn returns the error that spawn would return for any command in this attempt, or nil.
func (s *extraCommands) checkSpawn(attempt runner.Attempt) error {
	_, err := s.command(spawnRequest{Attempt: attempt, Argv: []string{"true"}})
	return err
}

// open enables spawn for an attempt. If refusal is not nil, spawn returns that error instead.
func (s *extraCommands) open(attempt runner.Attempt, exec launch.Exec, refusal error, gate *setupGate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gate = gate
	s.attempt = attempt
	s.exec = exec
	s.refusal = refusal
	s.running = make(map[*extraProcess]bool)
}

// close disables spawn, and signals its processes. Those with a terminal also get SIGHUP,
// because interactive shells ignore SIGTERM.
func (s *extraCommands) close(signal syscall.Signal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attempt = runner.Attempt{}
	for p := range s.running {
		_ = p.Signal(signal) // whatever survives is killed with the rest of the lane
		if p.terminal {
			_ = p.Signal(syscall.SIGHUP)
		}
	}
}

// awaitSetup returns once the attempt's setup has succeeded, or ctx has ended.
func (s *extraCommands) awaitSetup(ctx context.Context) error {
	s.mu.Lock()
	gate := s.gate
	s.mu.Unlock()
	return gate.await(ctx)
}

// shellRunner returns the function that runs the commands of mpirun's remote shell. As with ssh, a command lasts
// until it has exited and its output is closed.
func (s *extraCommands) shellRunner(run *linkpb.Run) rsh.Runner {
	return func(ctx context.Context, command string, stdio rsh.Stdio) (int, error) {
		if err := s.awaitSetup(ctx); err != nil { // member 0 may have finished its own setup first
			return 0, err
		}
		files, err := openExecFiles(false)
		if err != nil {
			return 0, err
		}
		defer files.close()
		p, err := s.spawn(spawnRequest{Attempt: machine.AttemptOf(run), Argv: []string{"/bin/sh", "-c", command}, Stdio: files.child})
		files.closeChild()
		if err != nil {
			return 0, err
		}
		defer context.AfterFunc(ctx, func() {
			_ = p.Signal(syscall.SIGTERM) // whatever survives ends with the attempt
			files.close()
		})()
		go func() {
			_, _ = io.Copy(files.stdin, stdio.In) // the command need not read its input
			files.stdin.Close()
		}()
		var output sync.WaitGroup
		output.Go(func() { _, _ = io.Copy(stdio.Out, files.stdout) })
		output.Go(func() { _, _ = io.Copy(stdio.Err, files.stderr) })
		output.Wait()
		<-p.Done()
		return p.Exit().Code, nil
	}
}
