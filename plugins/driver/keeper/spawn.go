package keeper

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

// maxSpawned limits the processes that spawn has running in a lane. Their children do not count.
const maxSpawned = 64

var (
	errSpawnForbidden = errors.New("this lane does not allow further commands")
	errSpawnLimit     = fmt.Errorf("the lane already runs %d further commands, which is the limit; wait for one to end", maxSpawned)
	errNotRunning     = errors.New("the lane is not running this attempt")
)

// spawnRequest describes a further process in a running lane.
type spawnRequest struct {
	Attempt runner.Attempt
	// Argv is used as it is. A program that cannot be found or executed exits with an error of its own.
	Argv []string
	// Stdio stays open, for the caller to close.
	Stdio process.Stdio
	// Term is the value of TERM, if it is not empty.
	Term string
}

// spawned is a process that spawn started. Its exit does not affect the gang.
type spawned struct {
	*process.Child
	ranks    *ranks
	terminal bool
}

// Signal signals its process group.
func (s *spawned) Signal(signal syscall.Signal) error { return s.ranks.signalRank(s.Child, signal) }

// spawns is what spawn knows of the current attempt.
type spawns struct {
	// mu is held from the check of the attempt to the fork, so nothing starts after closeSpawns.
	mu            sync.Mutex
	attempt       runner.Attempt // zero between attempts
	refusal       error
	prefix        process.Command // lacks the request's arguments, and the container
	checkpointDir string
	running       map[*spawned]bool
}

// spawn starts a process with the user, cgroup, isolation, environment, directories and image or
// launcher of local rank 0. The process ends with the attempt at the latest.
func (r *ranks) spawn(request spawnRequest) (*spawned, error) {
	command, err := r.spawnCommand(request)
	if err != nil {
		return nil, err
	}
	reached, err := r.spawner.Reach(command)
	if err != nil {
		return nil, err
	}
	s := &r.spawns
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.attempt != request.Attempt {
		return nil, errNotRunning
	}
	for p := range s.running {
		select {
		case <-p.Done():
			delete(s.running, p)
		default:
		}
	}
	if len(s.running) >= maxSpawned {
		return nil, errSpawnLimit
	}
	child, err := reached.StartWith(request.Stdio)
	if err != nil {
		return nil, err
	}
	p := &spawned{Child: child, ranks: r, terminal: request.Stdio.Terminal}
	s.running[p] = true
	return p, nil
}

func (r *ranks) spawnCommand(request spawnRequest) (process.Command, error) {
	r.spawns.mu.Lock()
	attempt, refusal, c, checkpoints := r.spawns.attempt, r.spawns.refusal, r.spawns.prefix, r.spawns.checkpointDir
	r.spawns.mu.Unlock()
	switch {
	case attempt == (runner.Attempt{}) || attempt != request.Attempt:
		return c, errNotRunning
	case refusal != nil:
		return c, refusal
	case len(request.Argv) == 0:
		return c, errors.New("no command specified")
	}
	c.Argv = slices.Concat(c.Argv, request.Argv)
	c, err := r.inContainer(c, checkpoints) // for each process, since two containers cannot share a writable layer
	if err != nil {
		return c, err
	}
	if request.Term != "" {
		name := "TERM="
		if r.cfg.Container != nil {
			name = "APPTAINERENV_TERM="
		}
		c.Env = slices.DeleteFunc(slices.Clone(c.Env), func(variable string) bool { return strings.HasPrefix(variable, name) })
		c.Env = append(c.Env, name+request.Term)
	}
	return c, nil
}

// checkSpawn returns an error that wraps errSpawnForbidden unless the run's tenant may execute
// anything in this lane.
func (r *ranks) checkSpawn(run *linkpb.Run) error {
	lane := gang.ExecLane{
		Tenant: run.GetTenant(), Video: run.GetVideo(), SingleUse: run.GetSingleUse(),
		Policy: r.cfg.Overrides, Privileged: privileged(r.user),
	}
	if err := lane.Check(); err != nil {
		return fmt.Errorf("%w: %w", errSpawnForbidden, err)
	}
	return nil
}

// openSpawns enables spawn once all ranks have the run. env returns the run's variables of local
// rank 0, and restores its mounts.
func (r *ranks) openSpawns(run *linkpb.Run, env func() map[string]string) {
	var prefix process.Command
	var variables map[string]string
	err := r.checkSpawn(run)
	if err == nil {
		variables = env()
		prefix, err = r.spawnPrefix(variables)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := &r.spawns; r.ending == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.attempt, s.refusal, s.prefix, s.running = machine.AttemptOf(run), err, prefix, make(map[*spawned]bool)
		s.checkpointDir = variables[envCheckpointDir]
	}
}

// spawnPrefix is the command of local rank 0 without its program.
func (r *ranks) spawnPrefix(env map[string]string) (process.Command, error) {
	c := r.command(0, env)
	c.Argv = slices.Clone(c.Argv[:r.cfg.LauncherLen])
	if r.cfg.Container == nil {
		// The shell searches PATH with the lane's user and mounts, and hides the arguments from a launcher.
		c.Argv = append(c.Argv, "/bin/sh", "-c", `exec "$@"`, "gangd")
	}
	c.Path, c.Binding = c.Argv[0], r.locality(0).binding
	c, err := expandCommand(c)
	if err != nil {
		return c, err
	}
	return r.passGangEnv(c, r.cfg.Ranks()) // no rank has this number, or reads its file
}

// closeSpawns disables spawn, and signals its processes. Those with a terminal also get SIGHUP,
// because interactive shells ignore SIGTERM.
func (r *ranks) closeSpawns(signal syscall.Signal) {
	s := &r.spawns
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
