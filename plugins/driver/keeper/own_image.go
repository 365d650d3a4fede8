package keeper

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// imageMount shows a lane its gang's image, which only root can reach in the node's cache.
	imageMount = "/run/gangd-image"
	// layersDir holds the containers' writable layers, below the task's directory.
	layersDir = "container-layers"
	// enterAndExec creates the working directory in $0 if necessary, as Docker does.
	enterAndExec = `{ [ -d "$0" ] || mkdir -p "$0"; } && cd "$0" && exec "$@"`
	// containerPrefix marks the variables that Apptainer sets in the container.
	containerPrefix = "APPTAINERENV_"
)

// hostPathEnv are the variables with which a template points to software of the node.
var hostPathEnv = []string{"PATH", "LD_LIBRARY_PATH", "LD_PRELOAD", "PYTHONPATH", "PYTHONHOME", "VIRTUAL_ENV", "CONDA_PREFIX", "CUDA_HOME", "CUDA_PATH"}

// ownImage is an image that the gang names, rather than its template. It runs as Docker would run it.
type ownImage struct {
	catalog.ImageConfig
	dir    string // holds the SIF file, as the ranks see it
	layers atomic.Int32
}

// openOwnImage makes the gang's image available to the lane's user.
func (r *ranks) openOwnImage(tenant string) (*ownImage, error) {
	pinned := r.pinDir(gang.PinImage)
	if r.cfg.Container == nil || pinned == "" {
		return nil, fmt.Errorf("%w: the lane was not opened for the gang's image: submit it again", machine.ErrInput)
	}
	image := &ownImage{dir: filepath.Join(pinned, catalog.TenantImageDir)}
	config, err := os.ReadFile(filepath.Join(image.dir, catalog.ImageConfigFile))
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
	cached := image.dir
	image.dir = imageMount
	return image, r.spawner.Mount(func() (*os.Root, error) { return os.OpenRoot(cached) }, imageMount)
}

// apply replaces the template's program with the image's, by the rules of Kubernetes.
func (image *ownImage) apply(p *rankProgram, launcherLen int, o *gang.Overrides) error {
	command, args := image.Entrypoint, image.Cmd
	if o.Command != "" {
		command, args = []string{o.Command}, nil
	}
	if len(o.Args) > 0 {
		args = deferVariables(o.Args)
	}
	if slices.Equal(command, []string{""}) { // ENTRYPOINT [""] clears that of the base image
		command = nil
	}
	if len(command)+len(args) == 0 {
		return errors.New("the image has no ENTRYPOINT or CMD: set command")
	}
	p.image, p.argv = image, slices.Concat(p.argv[:launcherLen], command, args)
	p.containerDir = cmp.Or(p.containerDir, filepath.Join("/", image.WorkDir))
	maps.DeleteFunc(p.env, func(name, _ string) bool { return slices.Contains(hostPathEnv, name) })
	// Later values win, so the gang's come last.
	p.innerEnv = slices.Concat(slices.DeleteFunc(slices.Clone(image.Env), func(variable string) bool {
		name, _, found := strings.Cut(variable, "=")
		return !found || !shellName.MatchString(name) || gang.IsReservedEnv(name) || strings.ContainsRune(variable, 0)
	}), p.innerEnv)
	return nil
}

// withEnv sets variables in the container only, so that it needs no shell and they cannot configure Apptainer.
func withEnv(c process.Command, variables []string) process.Command {
	c.Env = slices.Clip(c.Env)
	for _, variable := range variables {
		c.Env = append(c.Env, containerPrefix+variable)
	}
	return c
}

// ownImageArgs returns the end of Apptainer's command line, up to the program. Each call creates
// a writable layer, because two mounts cannot share one.
func (r *ranks) ownImageArgs(p rankProgram) ([]string, error) {
	layer := fmt.Sprintf("%s/%d", layersDir, p.image.layers.Add(1))
	for _, name := range []string{layersDir, layer, layer + "/upper", layer + "/work"} {
		if err := makeDir(r.cfg.TaskDir, name, r.user); err != nil {
			return nil, err
		}
	}
	args := []string{"--overlay", filepath.Join(r.cfg.TaskDir, layer), "--no-mount", "home,cwd", "--home", p.home()}
	file := filepath.Join(p.image.dir, catalog.ImageFile)
	if p.image.Shell == "" {
		return append(args, "--pwd", p.containerDir, file), nil
	}
	return append(args, "--pwd", "/", file, p.image.Shell, "-c", enterAndExec, p.containerDir), nil
}

// home returns HOME in a gang's own image. Apptainer takes it only as an option, in which a colon is a separator.
func (p rankProgram) home() string {
	home := p.image.Home
	for _, variable := range p.innerEnv {
		if value, is := strings.CutPrefix(variable, "HOME="); is {
			home = value
		}
	}
	if !filepath.IsAbs(home) || strings.ContainsAny(home, ":\x00") {
		return "/root"
	}
	return home
}

// lastValues keeps the last value of each variable.
func lastValues(env []string) []string {
	values := make(map[string]string, len(env))
	for _, variable := range env {
		name, _, _ := strings.Cut(variable, "=")
		values[name] = variable
	}
	return slices.Sorted(maps.Values(values))
}
