package launch

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

// AllocMount is where all members of a gang that can use MPI see their allocation directory. mpirun sends
// its working directory and arguments to the other members, whose directories have other host paths.
const AllocMount = "/run/gangd-alloc"

// Config is the immutable launch configuration of a lane or a run.
type Config struct{ d RunDraft }

// Task returns the task directory and the ranks' user.
func (c *Config) Task() taskdir.Dir { return c.d.Task }

// KillSignal returns a translated job's kill_signal, or 0.
func (c *Config) KillSignal() syscall.Signal {
	if j := c.d.Overrides.Jobspec; j != nil {
		return unix.SignalNum(j.KillSignal)
	}
	return 0
}

// Rank returns a rank's command. A lane's Config yields a resident rank, and a run's Config yields a rank for that
// run. Rank also creates the rank's mounts, so the command must be started before the next call.
func (c *Config) Rank(local int) (process.Command, error) {
	d := &c.d
	command, err := d.resolve(d.command(local, d.rankEnv(local)), local)
	command.Binding = d.Localities[local].Binding
	if err == nil && d.BindInLauncher != nil {
		command.Argv = d.BindInLauncher(command.Argv, local)
	}
	return d.inContainer(d.afterSetup(command), local), err
}

// rankEnv returns a rank's own variables, and creates its mounts.
func (d *RunDraft) rankEnv(local int) map[string]string {
	if d.Run == nil {
		env := map[string]string{runner.EnvSocket: d.LaneDir.RunnerSocket(local)}
		if run := d.LoadsFor; run != nil {
			maps.Copy(env, d.rendezvousEnv(run, local, run.GetMasterAddress(), run.GetMasterPort()))
		}
		return env
	}
	return d.runEnv(local)
}

// Order returns the message that starts the run on a resident rank.
func (c *Config) Order(local int) runner.Order {
	d := &c.d
	run := c.d.Run
	inputs := make(map[string]string)
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(run.GetInputs())), maps.Keys(d.Pipeline.Inputs)) {
		inputs[name] = filepath.Join(d.Task.Path, taskdir.RunInputs(run), name)
	}
	return runner.Order{
		Attempt: machine.AttemptOf(run),
		Rank:    int(run.GetFirstRank()) + local, World: int(run.GetWorld()), Peers: run.GetPeers(),
		Env: d.runEnv(local), Params: run.GetParams(), Inputs: inputs, Resume: d.Restored.Resume,
		OutputDir:     d.Task.Join(taskdir.RunOutput(run)),
		CheckpointDir: d.Task.Join(taskdir.RunCheckpoints(run)),
		Warnings:      true,
	}
}

// RestoreWarning describes how the run's restored files may differ from what it saved, or returns "".
func (c *Config) RestoreWarning() string { return c.d.Restored.Warning() }

// StartServing starts the run's background service, if a hook has set one. It must be called once all ranks have
// received the run. On member 0, it returns what the other members need to join.
func (c *Config) StartServing() (masterPort uint32, rshTicket []byte) {
	if c.d.Serve != nil {
		go c.d.Serve()
	}
	if c.d.Run.GetMember() > 0 {
		return 0, nil
	}
	return c.d.MasterPort, c.d.RshTicket
}

func (d *RunDraft) command(local int, env map[string]string) process.Command {
	argv := d.sharedPaths(d.Program.Argv...)
	return process.Command{
		Path: argv[0], Argv: argv, Dir: d.sharedPaths(d.Program.Dir)[0],
		Env:        d.sharedPaths(envList(d.env(local, env))...),
		Credential: d.Task.User, OOMScoreAdj: d.Lane.OOMScoreAdj, Tree: d.tree(d.Task.Path, d.Lane.AllocDir.Shared()),
	}
}

// sharedPaths replaces the allocation directory with AllocMount in each text, if that mount exists. The original
// paths keep working too.
func (d *RunDraft) sharedPaths(texts ...string) []string {
	if !d.AllocMounted {
		return texts
	}
	allocDir := regexp.MustCompile(regexp.QuoteMeta(string(d.Lane.AllocDir)) + `(/|:|$)`)
	texts = slices.Clone(texts)
	for i, text := range texts {
		texts[i] = allocDir.ReplaceAllString(text, AllocMount+"$1")
	}
	return texts
}

// maxCommandBytes is Linux's limit on the total size of a new process's arguments and environment.
const maxCommandBytes = 6 << 20

// sourceAndExec reads the file in $0, and executes the remaining arguments.
const sourceAndExec = `. "$0" && exec "$@"`

// resolve expands the run variables in a command, and then applies the gang's variables. A reference such as ${RANK}
// therefore expands to gangd's value, even if the gang overrides or removes that variable for the program.
func (d *RunDraft) resolve(c process.Command, local int) (process.Command, error) {
	rootByDefault := d.Lane.User == "" && d.Task.User.Privileged()
	if rootByDefault || d.Lane.RunAsService { // a tenant's code must not run as root or as the service user
		if err := taskconfig.CheckScriptParams(c.Argv, envMap(c.Env)); err != nil {
			return c, fmt.Errorf("%w: %w", machine.ErrInput, err)
		}
	}
	c, err := expandCommand(c)
	if err != nil {
		return c, err
	}
	gangVars, err := d.gangEnv(c.Env)
	if err != nil {
		return c, err
	}
	c.Env = d.withoutOmitted(c.Env)
	switch {
	case d.Image != nil:
		c.Env = slices.DeleteFunc(d.containerEnv(c.Env, gangVars), isRemoval)
		c.Dir = cmp.Or(d.sharedPaths(d.Program.ContainerDir)[0], c.Dir)
	case len(d.Program.InnerEnv) > 0:
		return d.passEnvThroughLauncher(c, gangVars, local)
	default:
		c.Env = slices.DeleteFunc(envList(envMap(slices.Concat(c.Env, gangVars))), isRemoval)
	}
	c.Env = d.withInstallDefaults(c)
	c.Env = d.prependPythonPath(c.Env)
	return c, nil
}

// gangEnv returns the gang's variables that override those in env, which supplies the values of run variables.
func (d *RunDraft) gangEnv(env []string) ([]string, error) {
	gangVars := d.Program.InnerEnv
	if len(gangVars) == 0 && !d.Lane.Resident() { // env already has the gang's other variables
		gangVars = d.Overrides.TorchrunEnviron()
	}
	if len(gangVars) == 0 {
		return nil, nil
	}
	expanded, err := expandCommand(process.Command{Argv: gangVars, Env: env})
	if err != nil {
		return nil, err
	}
	fixed := d.fixedEnv()
	for i, variable := range expanded.Argv {
		if name, _, _ := strings.Cut(variable, "="); fixed[name] != "" {
			expanded.Argv[i] = name + "=" + fixed[name]
		}
	}
	return expanded.Argv, nil
}

// passEnvThroughLauncher delivers the gang's variables to the program behind a launcher, through a file in
// NOMAD_TASK_DIR. Arguments would show in the process list, and the gang must not control the launcher's own
// environment.
func (d *RunDraft) passEnvThroughLauncher(c process.Command, env []string, local int) (process.Command, error) {
	var script strings.Builder
	for _, variable := range env {
		if isRemoval(variable) {
			fmt.Fprintf(&script, "unset %s\n", strings.TrimSuffix(variable, "="))
		} else {
			fmt.Fprintf(&script, "export '%s'\n", strings.ReplaceAll(variable, "'", `'\''`))
		}
	}
	name := fmt.Sprintf(".gangd-env-%d", local)
	if err := d.Task.WriteLocal(name, script.String()); err != nil {
		return c, fmt.Errorf("write the gang's environment: %w", err)
	}
	c.Argv = slices.Insert(c.Argv, d.Lane.LauncherLen, "/bin/sh", "-c", sourceAndExec, d.Task.Local(name))
	return c, nil
}

// expandCommand replaces the run variables in a command's arguments and environment.
func expandCommand(c process.Command) (process.Command, error) {
	values := envMap(c.Env)
	texts := slices.Concat(c.Argv, c.Env)
	size := 0
	for i, text := range texts {
		if i >= len(c.Argv) && strings.HasPrefix(text, "GANGD_PARAM") {
			continue // params are data, and are not expanded
		}
		var err error
		texts[i], err = taskconfig.ExpandRunVariables(text, values)
		if err != nil {
			return c, fmt.Errorf("%w: %w", machine.ErrInput, err)
		}
		size += len(texts[i])
		if size > maxCommandBytes {
			return c, fmt.Errorf("%w: the arguments and environment exceed %d bytes", machine.ErrInput, maxCommandBytes)
		}
	}
	argc := len(c.Argv)
	c.Argv = slices.Clip(texts[:argc])
	c.Env = texts[argc:]
	return c, nil
}
