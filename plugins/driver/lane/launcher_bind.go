package lane

import (
	"path/filepath"
	"slices"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// bwrapMounts maps bubblewrap's options that can cover an earlier mount to their number of arguments.
var bwrapMounts = map[string]int{
	"--bind": 2, "--bind-try": 2, "--ro-bind": 2, "--ro-bind-try": 2, "--dev-bind": 2, "--dev-bind-try": 2, "--tmpfs": 1,
}

// BindOption adds a bind mount to a launcher that runs Docker, Podman, Apptainer or bubblewrap.
type BindOption struct {
	// Engine is true for Docker and Podman, which may resolve the source as root.
	Engine bool

	index int // the option's index in the command
	name  string
	// separate is true if the source and the target are two arguments.
	separate bool
}

// LauncherBind returns the option that adds a bind mount to the lane's launcher. It returns nil for an unknown
// launcher, such as a script.
func (c Config) LauncherBind() *BindOption {
	words := slices.Concat([]string{c.Command}, c.Args)[:c.LauncherLen]
	var runtime string
	var option *BindOption
	for i, word := range words {
		switch name := filepath.Base(word); {
		case runtime == "" && (taskconfig.IsEngine(word) || isSandbox(word)):
			runtime = name
		case runtime == "":
		case runtime == "bwrap":
			if count := bwrapMounts[word]; count > 0 && i+count < len(words) {
				option = &BindOption{index: i + count + 1, name: "--bind", separate: true}
			}
		case taskconfig.IsEngine(runtime):
			if word == "run" {
				return &BindOption{Engine: true, index: i + 1, name: "--volume"}
			}
		case word == "exec" || word == "run":
			return &BindOption{index: i + 1, name: "--bind"}
		}
	}
	return option
}

// LauncherKeepsUser reports whether the ranks are known to run as the task's user. Another launcher may use sudo or a container engine.
func (c Config) LauncherKeepsUser() bool { return c.LauncherLen == 0 || isSandbox(c.Command) }

// RanksKeepUser reports whether the ranks are unable to switch from the task's user. A template's own program may
// write as root, through sudo or a container engine.
func (c Config) RanksKeepUser() bool {
	isTenantCode := c.RunAsTenant || c.Overrides != nil
	return isTenantCode && c.LauncherKeepsUser()
}

func isSandbox(command string) bool {
	return slices.Contains([]string{"apptainer", "singularity", "bwrap"}, filepath.Base(command))
}

// Insert adds the option that mounts source at target to argv, which must start with the launcher.
func (o *BindOption) Insert(argv []string, source, target string) []string {
	option := []string{o.name, source + ":" + target}
	if o.separate {
		option = []string{o.name, source, target}
	}
	return slices.Concat(argv[:o.index], option, argv[o.index:])
}
