package keeper

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// filesDir holds a gang's uploaded files, below the task's directory.
	filesDir      = "local/gang-files"
	envFilesDir   = "GANGD_FILES_DIR"
	parallelFiles = 8
)

// rankProgram is what a lane's ranks execute.
type rankProgram struct {
	volumes []gang.Volume
	argv    []string // argv[0] is an absolute path
	env     map[string]string
	dir     string
	// innerEnv holds the gang's NAME=VALUE pairs if a launcher is in front of the command.
	innerEnv []string
	// containerDir is the working directory in a container, if that is not dir.
	containerDir string
	image        *ownImage // nil unless the gang has its own
}

func templateProgram(c lane.Config) rankProgram {
	return rankProgram{argv: append([]string{c.Command}, c.Args...), env: c.Env, dir: c.TaskDir}
}

func (r *ranks) program() rankProgram {
	if p := r.overridden.Load(); p != nil {
		return *p
	}
	return templateProgram(r.cfg)
}

// blameOverrides marks an error of execve as bad input if the gang chose the program.
func (r *ranks) blameOverrides(err error) error {
	unusable := errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.ENOEXEC)
	p := r.program()
	if ownDir := p.dir != r.cfg.TaskDir && p.dir != filepath.Join(r.cfg.TaskDir, filesDir); ownDir && (unusable || errors.Is(err, syscall.ENOTDIR)) {
		return fmt.Errorf("%w: in work_dir %s: %w", machine.ErrInput, p.dir, err)
	}
	if unusable && p.argv[0] != r.cfg.Command {
		if errors.Is(err, syscall.ENOEXEC) {
			err = fmt.Errorf("a script needs a #! line: %w", err)
		}
		return fmt.Errorf("%w: %w", machine.ErrInput, err)
	}
	return err
}

// applyOverrides downloads the gang's files and sets the lane's program, before any rank starts.
func (r *ranks) applyOverrides(ctx context.Context, run *linkpb.Run) error {
	if len(run.GetOverrides()) == 0 {
		return nil
	}
	o, err := r.checkOverrides(run)
	if err != nil {
		return fmt.Errorf("%w: %w", machine.ErrInput, err)
	}
	if err := r.fetchFiles(ctx, run.GetBlobUrl(), o.Files); err != nil {
		return err
	}
	if err := r.applyJobspec(o.Jobspec); err != nil {
		return err
	}
	p, err := overrideProgram(r.cfg, o)
	if err == nil && o.Image != "" {
		image, failure := r.openOwnImage(run.GetTenant())
		if failure != nil {
			return failure
		}
		err = image.apply(&p, r.cfg.LauncherLen, o)
	}
	if err != nil {
		return fmt.Errorf("%w: command: %w", machine.ErrInput, err)
	}
	r.overridden.Store(&p)
	return nil
}

// checkOverrides repeats the checks of the submission: the template may have changed since, and only
// the node knows which IDs the task's user has.
func (r *ranks) checkOverrides(run *linkpb.Run) (*gang.Overrides, error) {
	o := new(gang.Overrides)
	if err := json.Unmarshal(run.GetOverrides(), o); err != nil {
		return nil, fmt.Errorf("decode overrides: %w", err)
	}
	if privileged(r.user) {
		return nil, errors.New("forbidden override: the template's user is root or in the root group")
	}
	return o, errors.Join(o.Validate(), r.cfg.Overrides.Check(run.GetTenant(), o), o.CheckDestinations(r.cfg.Container != nil))
}

// overrideProgram applies a gang's overrides to the template's program.
func overrideProgram(c lane.Config, o *gang.Overrides) (p rankProgram, err error) {
	p = templateProgram(c)
	p.volumes = o.Volumes
	launcher, command, args := p.argv[:c.LauncherLen], p.argv[c.LauncherLen], p.argv[c.LauncherLen+1:]
	ownArgs, files := o.Command != "" || o.Args != nil, filepath.Join(c.TaskDir, filesDir)
	if ownArgs {
		command, args = cmp.Or(o.Command, command), deferVariables(o.Args)
	}
	p.env = map[string]string{envFilesDir: files}
	maps.Copy(p.env, c.Env)
	dir := workDir(c, o)
	if len(launcher) > 0 {
		if p.containerDir = dir; dir != "" && c.Container == nil {
			return p, errors.New("work_dir cannot be used with a template that has a launcher")
		}
		// A launcher may be a sandbox, so the gang controls neither its environment nor its directory.
		p.argv, p.innerEnv = slices.Concat(launcher, []string{command}, args), deferVariables(o.Environ())
		return p, nil
	}
	for name, value := range o.Env {
		p.env[name] = taskconfig.DeferRunVariables(value, nil)
	}
	if ownArgs {
		p.dir = files
	}
	p.dir = cmp.Or(dir, p.dir)
	if o.Command != "" {
		base := p.dir
		if o.Jobspec != nil { // as in Nomad, whatever work_dir is
			base = c.TaskDir
		}
		command, err = process.LookPath(command, p.env["PATH"], base)
	}
	if errors.Is(err, os.ErrNotExist) && strings.Contains(o.Command, " ") {
		err = fmt.Errorf("name only the program, and put its arguments in args: %w", err)
	}
	p.argv = append([]string{command}, args...)
	return p, err
}

// workDir returns the gang's work_dir as an absolute path, or "".
func workDir(c lane.Config, o *gang.Overrides) string {
	dir := strings.ReplaceAll(o.WorkDir, "${"+envFilesDir+"}", filepath.Join(c.TaskDir, filesDir))
	if dir == "" || filepath.IsAbs(dir) {
		return dir
	}
	return filepath.Join(c.TaskDir, dir)
}

func deferVariables(texts []string) []string {
	marked := make([]string, len(texts))
	for i, text := range texts {
		marked[i] = taskconfig.DeferRunVariables(text, nil)
	}
	return marked
}

// fetchFiles fills filesDir, and hands it to the task's user only when it is complete.
func (r *ranks) fetchFiles(ctx context.Context, blobURL string, files map[string]gang.Artifact) error {
	if err := makeDir(r.cfg.TaskDir, filesDir, nil); err != nil {
		return err
	}
	dir, err := openDir(r.cfg.TaskDir, filesDir)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.Chmod(".", 0o700); err != nil {
		return err
	}
	store, err := blob.Open(ctx, blobURL)
	if err != nil {
		return err
	}
	defer store.Close()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelFiles)
	for name, a := range files {
		group.Go(func() error { return r.fetchFile(ctx, store, a, dir, name) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return own(dir, ".", r.user)
}

func (r *ranks) fetchFile(ctx context.Context, store *blob.Store, a gang.Artifact, dir *os.Root, name string) error {
	if err := dir.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	err := fetchInput(ctx, store, a, dir, name)
	if errors.Is(err, blob.ErrNotFound) || errors.Is(err, blob.ErrDamaged) {
		err = fmt.Errorf("%w: %w", machine.ErrInput, err)
	}
	if err != nil {
		return fmt.Errorf("download file %s: %w", name, err)
	}
	err = dir.Chmod(name, 0o700) // any file may be the command
	for path := name; path != "." && err == nil; path = filepath.Dir(path) {
		err = own(dir, path, r.user)
	}
	return err
}
