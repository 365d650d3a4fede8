package launch

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/process"
)

// ErrExecForbidden means that the run's tenant may not execute extra commands in the lane.
var ErrExecForbidden = errors.New("this lane does not allow further commands")

// CheckExec returns an error that wraps ErrExecForbidden if the run does not allow extra commands.
func (d *RunDraft) CheckExec() error {
	lane := gang.ExecLane{
		Tenant: d.Run.GetTenant(), Video: d.Run.GetVideo(), SingleUse: d.Run.GetSingleUse(),
		Policy: d.Lane.Overrides, Privileged: d.Task.User.Privileged(),
	}
	if err := lane.Check(); err != nil {
		return fmt.Errorf("%w: %w", ErrExecForbidden, err)
	}
	return nil
}

// Exec builds an extra command for a run. If term is not empty, it becomes the value of TERM.
type Exec func(argv []string, term string) process.Command

// Exec restores the mounts of local rank 0, and returns a function that builds extra commands. The commands also have
// that rank's user, environment, and container or launcher.
func (c *Config) Exec() (Exec, error) {
	d := &c.d
	if err := d.CheckExec(); err != nil {
		return nil, err
	}
	prefix := d.command(0, d.runEnv(0))
	prefix.Argv = slices.Clone(prefix.Argv[:d.Lane.LauncherLen])
	prefix.Binding = d.Localities[0].Binding
	if d.Image == nil {
		// The shell searches PATH with the lane's user and mounts, and hides the arguments from a launcher.
		prefix.Argv = append(prefix.Argv, "/bin/sh", "-c", `exec "$@"`, "gangd")
		prefix.Path = prefix.Argv[0]
	}
	prefix, err := d.resolve(prefix, d.Lane.Ranks()) // no rank has this number, so no rank reads its env file
	if err == nil && d.BindInLauncher != nil {
		prefix.Argv = d.BindInLauncher(prefix.Argv, 0)
	}
	return func(argv []string, term string) process.Command {
		c := prefix
		c.Argv = slices.Concat(c.Argv, argv)
		if term != "" {
			c.Env = envList(envMap(slices.Concat(c.Env, []string{"TERM=" + term})))
		}
		return d.inContainer(c, 0)
	}, err
}

// Script returns a command that Nomad requested, such as a script check. It runs outside any container, and without
// the run's variables. modelEnv describes the current model, which may change between runs.
func (c *Config) Script(argv []string, modelEnv map[string]string) (command process.Command, err error) {
	d := c.d
	if len(argv) == 0 {
		return command, errors.New("no command specified")
	}
	if d.Lane.RunAsTenant && d.IsolationEnv == nil {
		return command, errors.New("the lane does not have its tenant's user yet")
	}
	d.ModelEnv = modelEnv
	command = d.command(0, nil)
	command.Argv = argv
	command.Path, err = process.LookPath(argv[0], d.Lane.Env["PATH"], d.Task.Path)
	if err == nil && d.Lane.RunAsTenant && d.Lane.Container != nil { // such a lane allows setuid programs, for its containers
		command.Argv = slices.Concat([]string{"setpriv", "--no-new-privs", command.Path}, argv[1:])
		command.Path, err = process.LookPath("setpriv", "", "/")
	}
	return command, err
}
