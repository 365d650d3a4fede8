package hooks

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

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

// imageMount shows a lane its gang's image, which only root can reach in the node's cache.
const imageMount = "/run/gangd-image"

// hostPathEnv are the variables with which a template points to software of the node.
var hostPathEnv = []string{"PATH", "LD_LIBRARY_PATH", "LD_PRELOAD", "PYTHONPATH", "PYTHONHOME", "VIRTUAL_ENV", "CONDA_PREFIX", "CUDA_HOME", "CUDA_PATH"}

// Image applies the gang's own image, if it has one, and lets an unprivileged Apptainer mount images.
type Image struct {
	launch.LaneOnly
	Spawner *process.Spawner
}

func (h Image) PrepareLane(_ context.Context, a machine.Prepare, d *launch.LaneDraft) error {
	if d.Overrides.Image != "" {
		image, err := h.open(d, a.For.GetTenant())
		if err != nil {
			return err
		}
		if err := applyImage(image, &d.Program, d.Lane.LauncherLen, &d.Overrides); err != nil {
			return fmt.Errorf("%w: command: %w", machine.ErrInput, err)
		}
	}
	if d.Lane.Container == nil || !d.UsesUserNamespace() {
		return nil
	}
	return h.Spawner.AllowFUSE()
}

// open makes the gang's image available to the lane's user.
func (h Image) open(d *launch.LaneDraft, tenant string) (*launch.Image, error) {
	if d.Lane.Container == nil || d.ImageDir == "" {
		return nil, fmt.Errorf("%w: the lane was not opened for the gang's image: submit it again", machine.ErrInput)
	}
	image := &launch.Image{Dir: filepath.Join(d.ImageDir, catalog.TenantImageDir)}
	config, err := os.ReadFile(filepath.Join(image.Dir, catalog.ImageConfigFile))
	if err == nil {
		err = json.Unmarshal(config, &image.ImageConfig)
	}
	if err != nil {
		return nil, fmt.Errorf("read the image's configuration: %w", err)
	}
	if image.Tenant != tenant {
		return nil, fmt.Errorf("%w: the image belongs to another tenant", machine.ErrInput)
	}
	if os.Geteuid() != 0 { // the ranks' user owns the cache
		return image, nil
	}
	cached := image.Dir
	image.Dir = imageMount
	return image, h.Spawner.Mount(func() (*os.Root, error) { return os.OpenRoot(cached) }, imageMount)
}

// applyImage replaces the template's program with the image's, by the rules of Kubernetes.
func applyImage(image *launch.Image, p *launch.Program, launcherLen int, o *gang.Overrides) error {
	command, args := image.Entrypoint, image.Cmd
	if o.Command != "" {
		command, args = []string{o.Command}, nil
	}
	if len(o.Args) > 0 {
		args = o.Args
	}
	if slices.Equal(command, []string{""}) { // ENTRYPOINT [""] clears that of the base image
		command = nil
	}
	if len(command)+len(args) == 0 {
		return errors.New("the image has no ENTRYPOINT or CMD: set command")
	}
	p.Image, p.Argv = image, slices.Concat(p.Argv[:launcherLen], command, args)
	p.ContainerDir = cmp.Or(p.ContainerDir, filepath.Join("/", image.WorkDir))
	maps.DeleteFunc(p.Env, func(name, _ string) bool { return slices.Contains(hostPathEnv, name) })
	// Later values win, so the gang's come last.
	p.InnerEnv = slices.Concat(slices.DeleteFunc(slices.Clone(image.Env), func(variable string) bool {
		name, _, found := strings.Cut(variable, "=")
		return !found || !launch.ShellName.MatchString(name) || gang.IsReservedEnv(name) || strings.ContainsRune(variable, 0)
	}), p.InnerEnv)
	return nil
}
