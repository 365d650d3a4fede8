package task

import (
	"os"
	"slices"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// setProgram finds what each rank executes. It returns the attribute that names it.
func setProgram(c *lane.Config, own taskconfig.Config) (attribute string, err error) {
	attribute, path := "config.command", c.Env["PATH"]
	switch {
	case own.Image != "":
		c.Container, own.Launcher = newContainer(c.Env, own.Env), []string{"apptainer"}
		attribute, path = "config.image", c.Container.HostPath
	case len(own.Launcher) > 0: // which finds the command itself
		attribute = "config.launcher"
	}
	argv := own.Argv()
	c.Args, c.LauncherLen = argv[1:], len(own.Launcher)
	c.Command, err = process.LookPath(argv[0], path, c.TaskDir)
	return attribute, err
}

// newContainer describes a task with an image. Nomad adds its own environment to a task's, and this
// plugin has inherited the same values. explicit is the env block of the task's config.
func newContainer(env, explicit map[string]string) *lane.Container {
	c := &lane.Container{HostPath: os.Getenv("PATH")}
	for name, value := range env {
		_, set := explicit[name]
		if own, inherited := os.LookupEnv(name); inherited && own == value && !set && name != "USER" && name != "LOGNAME" {
			c.HostEnv = append(c.HostEnv, name)
		}
	}
	slices.Sort(c.HostEnv)
	return c
}
