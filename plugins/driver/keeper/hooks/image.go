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

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

var (
	// hostPathEnv lists the variables with which a template points to software installed on the node.
	hostPathEnv = []string{"PATH", "LD_LIBRARY_PATH", "LD_PRELOAD", "PYTHONPATH", "PYTHONHOME", "VIRTUAL_ENV", "CONDA_PREFIX", "CUDA_HOME", "CUDA_PATH"}
	// containerEnv holds default variables. Without them, Triton would need the image's ldconfig, and Open MPI would
	// refuse to run even as an unprivileged root.
	containerEnv = []string{
		"PATH=" + process.DefaultPath, "TRITON_LIBCUDA_PATH=" + container.DriverDir, "OMPI_ALLOW_RUN_AS_ROOT=1", "OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1",
	}
)

// Image mounts the lane's image. If the gang and not the template chose the image, it also applies the image's
// program and user.
type Image struct {
	Spawner *process.Spawner
}

func (h Image) PrepareLane(ctx context.Context, a machine.Prepare, d *launch.LaneDraft) error {
	fromGang := d.Overrides.Image != ""
	if d.Lane.Container == nil && !fromGang {
		return nil
	} else if d.Lane.Container == nil || d.ImageFiles == nil {
		return fmt.Errorf("%w: the template had no image when the gang was accepted: submit it again", machine.ErrInput)
	}
	c := container.Config{
		Dir: d.Lane.AllocDir.ContainersDir(), Host: d.Task.User, Log: d.Log, SubordinateIDs: gang.FirstSubordinateID,
		HostUser: true, Name: cmp.Or(d.IsolationEnv["USER"], d.Lane.Env["USER"]), Home: d.Task.Join("local"),
	}
	config, err := readImage(d.ImageFiles, &c)
	if errors.Is(err, cache.ErrBadLayer) {
		return fmt.Errorf("%w: image: %w", machine.ErrInput, err)
	} else if err != nil {
		return fmt.Errorf("image %.12s: %w: %v", d.ImageFiles.Digest, machine.ErrPinUnusable, err)
	}
	image := &launch.Image{Env: containerEnv}
	if c.SIF != nil && !fromGang && !d.Lane.RunAsTenant { // a template's SIF image was built to run with the host's /tmp
		image.HostDirs = hostTempDirs
	}
	if !fromGang {
		image.Env = slices.Concat(image.Env, config.Env)
	} else if config.Tenant != a.For.GetTenant() {
		return fmt.Errorf("%w: the image belongs to another tenant", machine.ErrInput)
	} else if err := cmp.Or(applyImage(config, &d.Program, &d.Overrides), chooseUser(&c, config, d.Overrides.Jobspec, a.For)); err != nil {
		return fmt.Errorf("%w: %w", machine.ErrInput, err)
	}
	d.Image = image
	image.ManyUsers = !c.HostUser
	image.Runtime, err = container.Open(ctx, h.Spawner, c)
	return containerError(d, err)
}

// PrepareRun registers the deletion of a program's containers. Deleting can take long, so it happens after later
// hooks have released their locks.
func (Image) PrepareRun(_ context.Context, d *launch.RunDraft) error {
	if d.Image != nil && !d.Lane.Resident() {
		d.OnCleanup(func() {
			if err := d.Image.Clear(); err != nil {
				d.Log.Warn("failed to delete the ranks' containers", "error", err)
			}
		})
	}
	return nil
}

// readImage returns an image's configuration, and adds its files to c.
func readImage(files *cache.Lease, c *container.Config) (config catalog.ImageConfig, err error) {
	dir := filepath.Join(files.Dir, catalog.TenantImageDir)
	text, err := os.ReadFile(filepath.Join(dir, catalog.ImageConfigFile))
	if errors.Is(err, fs.ErrNotExist) { // a template's image, as releases up to 0.3 stored it
		c.SIF, err = container.ReadSIF(filepath.Join(files.Dir, catalog.ImageFile))
		if err == nil {
			config.Env = c.SIF.Env
		}
		return config, err
	}
	if err := cmp.Or(err, json.Unmarshal(text, &config)); err != nil {
		return config, err
	}
	config.Env = slices.DeleteFunc(config.Env, func(variable string) bool {
		return strings.Index(variable, "=") < 1 || strings.ContainsRune(variable, 0)
	})
	for _, path := range config.Layers {
		layer, err := files.Layer(path)
		if err != nil {
			return config, err
		}
		c.Layers = append(c.Layers, layer)
	}
	c.SIF, err = container.ReadSIF(filepath.Join(dir, catalog.ImageFile))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return config, err
}

// chooseUser applies the job's user, or else the image's. The ranks keep the host user in two cases: if the job names
// that user, or if an earlier release stored the image without its USER and its files' owners.
func chooseUser(c *container.Config, image catalog.ImageConfig, job *gang.Jobspec, run *linkpb.Run) error {
	jobUser := string(cmp.Or(job, &gang.Jobspec{}).User)
	switch {
	case jobUser == "" && c.SIF != nil, jobUser != "" && jobUser == run.GetRunAs():
		c.Home = cmp.Or(image.Home, "/root")
	case run.GetSubordinateIds() <= gang.FirstSubordinateID:
		return errors.New("an earlier release accepted the gang, and cannot apply the image's user: submit it again")
	default:
		c.HostUser = false
		c.User = cmp.Or(jobUser, image.User)
		c.SubordinateIDs = int(run.GetSubordinateIds())
	}
	return nil
}

// applyImage replaces the template's program with the image's, by the rules of Kubernetes.
func applyImage(image catalog.ImageConfig, p *launch.Program, o *gang.Overrides) error {
	command, args := image.Entrypoint, image.Cmd
	if o.Command != "" {
		command = []string{o.Command}
		args = nil
	}
	if len(o.Args) > 0 {
		args = o.Args
	}
	if slices.Equal(command, []string{""}) { // ENTRYPOINT [""] clears that of the base image
		command = nil
	}
	p.Argv = slices.Concat(command, args)
	if len(p.Argv) == 0 {
		return errors.New("command: the image has no ENTRYPOINT or CMD: set command")
	}
	p.ContainerDir = cmp.Or(p.ContainerDir, filepath.Join("/", image.WorkDir))
	maps.DeleteFunc(p.Env, func(name, _ string) bool { return slices.Contains(hostPathEnv, name) })
	// Later values win, so the gang's come last.
	p.InnerEnv = slices.Concat(slices.DeleteFunc(image.Env, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return gang.IsReservedEnv(name)
	}), p.InnerEnv)
	return nil
}

// Containers creates the ranks' containers: a runner's for the lane, and a program's for each run.
type Containers struct{}

func (Containers) PrepareLane(ctx context.Context, _ machine.Prepare, d *launch.LaneDraft) error {
	if d.Image == nil || !d.Lane.Resident() {
		return nil
	}
	idle := launch.RunDraft{LaneDraft: *d}
	err := idle.CreateContainers(ctx)
	d.Containers = idle.Containers
	return containerError(d, err)
}

func (Containers) PrepareRun(ctx context.Context, d *launch.RunDraft) error {
	if d.Image == nil || d.Lane.Resident() {
		return nil
	}
	return containerError(&d.LaneDraft, d.CreateContainers(ctx))
}

// containerError decides who is at fault for an invalid image, command or mount. It is the gang if the gang chose any
// of them, and otherwise the template.
func containerError(d *launch.LaneDraft, err error) error {
	switch o := d.Overrides; {
	case !errors.As(err, new(*container.InputError)):
		return err
	case o.Image+o.Command+o.WorkDir != "", o.Jobspec != nil, len(o.Volumes) > 0, o.Env["PATH"] != "" && errors.Is(err, fs.ErrNotExist):
		return launch.BadProgram(d.Lane.TaskDir, err, machine.ErrNotStarted)
	}
	return fmt.Errorf("%w: %w", machine.ErrNotStarted, err)
}
