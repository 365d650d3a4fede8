package hooks

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

const envFilesDir = "GANGD_FILES_DIR"

// Overrides downloads the gang's files, and replaces the template's program with the gang's.
type Overrides struct {
	launch.LaneOnly
	AwaitStore AwaitStore
}

func (h Overrides) PrepareLane(ctx context.Context, a machine.Prepare, d *launch.LaneDraft) error {
	if len(a.For.GetOverrides()) == 0 {
		return nil
	}
	o, err := checkOverrides(d, a.For)
	if err == nil {
		err = markVariables(d, o)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", machine.ErrInput, err)
	}
	d.Overrides = *o
	if err := fetchFiles(h.AwaitStore(ctx, a.For), a.For, d); err != nil {
		return err
	}
	if err := createJobspecFiles(d, o.Jobspec); err != nil {
		return err
	}
	if err := copyJobspecUploads(d); err != nil {
		return err
	}
	d.Program, err = overrideProgram(d.Lane, o)
	if errors.Is(err, fs.ErrNotExist) && o.Command == "uv" {
		err = fmt.Errorf("%w; install it on the nodes, or with the setup \"pip install uv\"", err)
	}
	if err != nil {
		return launch.BadProgram(d.Lane.TaskDir, fmt.Errorf("command: %w", err), machine.ErrNotStarted)
	}
	return nil
}

// checkOverrides repeats the validation that was done at submission: the template may have changed since, and only
// the node knows which IDs the task's user has.
func checkOverrides(d *launch.LaneDraft, run *linkpb.Run) (*gang.Overrides, error) {
	o := new(gang.Overrides)
	if err := json.Unmarshal(run.GetOverrides(), o); err != nil {
		return nil, fmt.Errorf("decode overrides: %w", err)
	}
	if d.Task.User.Privileged() {
		return nil, errors.New("forbidden override: the template's user is root or in the root group")
	}
	if d.Lane.Container == nil && o.NeedsMounts() && !launch.HasTree(d.Lane, o) {
		return nil, errors.New("volume destinations, /local, /alloc and /secrets need a template without a launcher, and a Nomad client that runs as root: " +
			"use /run/gangd-volumes/SOURCE and ${NOMAD_TASK_DIR}")
	}
	if err := o.ValidateForRunner(); err != nil && d.Lane.Resident() {
		return nil, err
	}
	if o.Setup != "" && d.Lane.LauncherLen > 0 {
		return nil, errors.New("setup cannot be used with a template that has a launcher")
	}
	return o, errors.Join(o.Validate(), d.Lane.Overrides.Check(run.GetTenant(), o))
}

// overrideProgram applies a gang's overrides to the template's program.
func overrideProgram(c lane.Config, o *gang.Overrides) (p launch.Program, err error) {
	p = launch.TemplateProgram(c)
	launcher := p.Argv[:c.LauncherLen]
	command := p.Argv[c.LauncherLen]
	args := p.Argv[c.LauncherLen+1:]
	replacesArgs := o.Command != "" || o.Args != nil
	files := filepath.Join(c.TaskDir, taskdir.Files)
	if replacesArgs {
		command = cmp.Or(o.Command, command)
		args = o.Args
	}
	p.Env = map[string]string{envFilesDir: files}
	maps.Copy(p.Env, c.Env)
	if o.Jobspec != nil {
		delete(p.Env, "NOMAD_JOB_PARENT_ID") // it describes the lane's job, not the gang's
	}
	dir := workDir(c, o)
	if c.Wrapped() {
		p.ContainerDir = dir
		if dir != "" && c.Container == nil {
			return p, errors.New("work_dir and project cannot be used with a template that has a launcher")
		}
		// A launcher may be a sandbox, so the gang controls neither its environment nor its directory.
		p.Argv = slices.Concat(launcher, []string{command}, args)
		p.InnerEnv = o.Environ()
		return p, nil
	}
	maps.Copy(p.Env, o.Env)
	if replacesArgs {
		p.Dir = files
	}
	p.Dir = cmp.Or(dir, p.Dir)
	if o.Command != "" {
		base := p.Dir
		if o.Jobspec != nil && len(o.Project) == 0 { // as in Nomad, regardless of work_dir
			base = c.TaskDir
		} else if _, missing := os.Lstat(filepath.Join(base, command)); missing != nil && len(o.Project) > 0 {
			base = files
		}
		searchPath, _ := taskconfig.ExpandRunVariables(p.Env["PATH"], p.Env) // the run's directories hold no program yet
		if o.Setup != "" {
			command = uploadedProgram(command, searchPath, base)
		} else if !launch.HasTree(c, o) {
			command, err = process.LookPath(command, searchPath, base)
		} else if strings.Contains(command, "/") && !filepath.IsAbs(command) { // the spawner looks it up among the mounts
			command = filepath.Join(base, command)
		}
	}
	p.Argv = append([]string{command}, args...)
	return p, err
}

// uploadedProgram returns the path of a command if it is a file in dir. It returns any other command unchanged, to be
// looked up after the setup, which may install it.
func uploadedProgram(command, searchPath, dir string) string {
	if path, err := process.LookPath(command, searchPath, dir); err == nil && path == filepath.Join(dir, command) {
		return path
	}
	return command
}

// workDir returns the gang's work_dir or project as an absolute path, or "".
func workDir(c lane.Config, o *gang.Overrides) string {
	dir := strings.ReplaceAll(o.WorkDir, "${"+envFilesDir+"}", filepath.Join(c.TaskDir, taskdir.Files))
	if len(o.Project) > 0 && !filepath.IsAbs(dir) {
		if rest, below := strings.CutPrefix(dir, "${NOMAD_TASK_DIR}"); below {
			return filepath.Join(c.TaskDir, "local", rest)
		}
		return filepath.Join(c.TaskDir, taskdir.Files, dir)
	}
	if dir == "" || filepath.IsAbs(dir) {
		return dir
	}
	return filepath.Join(c.TaskDir, dir)
}
