package keeper

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/plugins/driver/process"
)

// sourceAndExec reads the file in $0, and executes the remaining arguments.
const sourceAndExec = `. "$0" && exec "$@"`

// passGangEnv delivers a gang's variables to a command behind a launcher, through a file in
// NOMAD_TASK_DIR. Arguments would show in the process list, and the launcher's own environment
// is not the gang's to set.
func (r *ranks) passGangEnv(c process.Command, local int) (process.Command, error) {
	variables := r.program().innerEnv
	if len(variables) == 0 {
		return c, nil
	}
	expanded, err := expandCommand(process.Command{Argv: variables, Env: c.Env})
	if err != nil {
		return c, err
	}
	devices := r.deviceEnv()
	for i, variable := range expanded.Argv {
		if name, _, _ := strings.Cut(variable, "="); devices[name] != "" {
			expanded.Argv[i] = name + "=" + devices[name]
		}
	}
	if r.program().image != nil {
		return withEnv(c, expanded.Argv), nil
	}
	var script strings.Builder
	for _, variable := range expanded.Argv {
		fmt.Fprintf(&script, "export '%s'\n", strings.ReplaceAll(variable, "'", `'\''`))
	}
	name := fmt.Sprintf(".gangd-env-%d", local)
	if err := r.writeLocal(name, script.String()); err != nil {
		return c, fmt.Errorf("write the gang's environment: %w", err)
	}
	c.Argv = slices.Insert(slices.Clone(c.Argv), r.cfg.LauncherLen, "/bin/sh", "-c", sourceAndExec, filepath.Join(r.cfg.TaskDir, "local", name))
	return c, nil
}

// writeLocal creates a file in NOMAD_TASK_DIR that a container can read as any user. On the host,
// the allocation directory keeps other users out.
func (r *ranks) writeLocal(name, content string) error {
	dir, err := openDir(r.cfg.TaskDir, "local")
	if err != nil {
		return err
	}
	defer dir.Close()
	_ = dir.Remove(name) // if it stays, the exclusive creation fails
	f, err := dir.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(content)
	return errors.Join(err, f.Chmod(0o644), f.Close())
}
