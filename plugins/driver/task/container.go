package task

import (
	"errors"
	"maps"
	"os"
	"regexp"
	"slices"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// setProgram resolves the program that each rank executes. It returns the name of the attribute that specifies the program.
func setProgram(c *lane.Config, block taskconfig.Config) (attribute string, err error) {
	argv := block.Argv()
	c.Command = argv[0]
	c.Args = argv[1:]
	c.LauncherLen = len(block.Launcher)
	if block.Image != "" {
		c.Container = newContainer(c.Env, block.Env)
		if err := checkImageEnv(c.Env, c.Container.HostEnv); err != nil {
			return "env", err
		}
		return "config.image", container.Check(c.Node.WeightsDir, string(c.AllocDir))
	}
	c.Command, err = process.LookPath(argv[0], c.Env["PATH"], c.TaskDir)
	if c.LauncherLen > 0 { // the launcher finds the command itself
		return "config.launcher", err
	}
	return "config.command", err
}

// checkImageEnv validates the variables that a template block renders, which the leader cannot see. It skips the
// node's variables, in hostEnv, which may be meant for other templates' launchers.
func checkImageEnv(env map[string]string, hostEnv []string) error {
	ofTask := maps.Clone(env)
	for _, name := range hostEnv {
		delete(ofTask, name)
	}
	if problem := taskconfig.ImageEnvProblem(ofTask); problem != "" {
		return errors.New(problem)
	}
	return nil
}

// passedToContainers matches the node's variables that are also passed to containers.
var passedToContainers = regexp.MustCompile(`^(USER|LOGNAME|(?i:(https?|ftp|all|no)_proxy))$`)

// newContainer describes a task with an image. Nomad adds its own environment to a task's, and this
// plugin has inherited the same values. explicit is the env block of the task's config.
func newContainer(env, explicit map[string]string) *lane.Container {
	c := new(lane.Container)
	for name, value := range env {
		_, set := explicit[name]
		if nodeValue, inherited := os.LookupEnv(name); inherited && nodeValue == value && !set && !passedToContainers.MatchString(name) {
			c.HostEnv = append(c.HostEnv, name)
		}
	}
	slices.Sort(c.HostEnv)
	return c
}
