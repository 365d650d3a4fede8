package launch

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

// awaitSetup is the script in which a rank waits for a line on its standard input, and then becomes the program. The
// program is looked up only then, because the setup may install it.
const awaitSetup = `read -r ready && exec "$@" </dev/null`

// chooseShell runs its argument in bash, for which users write, or in sh if an image has no bash. With +h, bash forgets
// where it has found a program, so "python3" means that of a .venv as soon as the setup has created one.
const chooseShell = `command -v bash >/dev/null && exec bash +h -e -c "$1" setup; exec /bin/sh -e -c "$1" setup`

// SetupCommand returns the command that must succeed before the ranks run their program, or nil if the gang has none.
// Each rank waits until it has read one line from its standard input.
func (c *Config) SetupCommand() []string {
	if c.d.Overrides.Setup == "" {
		return nil
	}
	return []string{"/bin/sh", "-c", chooseShell, "gangd", c.d.Overrides.Setup}
}

// afterSetup makes a rank's resolved command wait for the gang's setup, if there is one.
func (d *RunDraft) afterSetup(c process.Command) process.Command {
	if d.Overrides.Setup == "" {
		return c
	}
	c.Path = "/bin/sh"
	c.Argv = slices.Concat([]string{c.Path, "-c", awaitSetup, "gangd"}, c.Argv)
	return c
}

// withInstallDefaults returns a command's environment. If the gang has a setup, the command finds the programs that
// it installs in .venv, or below ~/.local, as pip does if it cannot write to its interpreter's directories.
func (d *RunDraft) withInstallDefaults(c process.Command) []string {
	if d.Overrides.Setup == "" {
		return c.Env
	}
	env := envMap(c.Env)
	searchPath := []string{filepath.Join(c.Dir, ".venv/bin")}
	if env["HOME"] != "" {
		searchPath = append(searchPath, filepath.Join(env["HOME"], ".local/bin"))
	}
	env["PATH"] = strings.Join(append(searchPath, cmp.Or(env["PATH"], process.DefaultPath)), ":")

	// Distributions forbid installs outside a virtual environment (PEP 668), to protect their own programs. That
	// does not apply to a home directory or container that is discarded after the run.
	homeIsTemporary := d.Image != nil || env["HOME"] == d.sharedPaths(d.Task.Join("local"))[0]
	if _, set := env["PIP_BREAK_SYSTEM_PACKAGES"]; homeIsTemporary && !set {
		env["PIP_BREAK_SYSTEM_PACKAGES"] = "1"
	}
	return envList(env)
}

// OutputDuringSetup returns the output directories of a run whose setup has not ended. It omits those in which the
// setup may install files.
func OutputDuringSetup(dirs []taskdir.OutputDir) []taskdir.OutputDir {
	return slices.DeleteFunc(slices.Clone(dirs), taskdir.OutputDir.HoldsInstalls)
}

// OutputAfterSetup returns all output directories of the run. Their baselines include what the setup has installed.
func (c *Config) OutputAfterSetup() ([]taskdir.OutputDir, error) {
	dirs := slices.Clone(c.d.Output)
	for i := range dirs {
		if !dirs[i].HoldsInstalls() {
			continue
		}
		dirs[i].Baseline = maps.Clone(dirs[i].Baseline)
		if err := recordInstalls(dirs[i]); err != nil {
			return nil, err
		}
	}
	return dirs, nil
}

func recordInstalls(dir taskdir.OutputDir) error {
	root, err := taskdir.Open(dir.Base, dir.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer root.Close()
	return dir.Baseline.RecordInstalls(root)
}
