package launch

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// layersDir holds the containers' writable layers, below the task's directory.
	layersDir = "container-layers"
	// enterAndExec creates the working directory in $0 if necessary, as Docker does.
	enterAndExec = `{ [ -d "$0" ] || mkdir -p "$0"; } && cd "$0" && exec "$@"`
	// containerPrefix marks the variables that Apptainer sets in the container.
	containerPrefix = "APPTAINERENV_"
)

// ShellName matches the names of the variables that can be set in a container.
var ShellName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// Image is an image that the gang names, rather than its template. It runs as Docker would run it.
type Image struct {
	catalog.ImageConfig
	Dir    string // holds the SIF file, as the ranks see it
	layers atomic.Int32
}

// inContainer completes the Apptainer command of a lane with an image. The container shares
// the lane's cgroup and network, and the host's PID and IPC namespaces. checkpoints is the rank's
// GANGD_CHECKPOINT_DIR, if it has one.
func (d *RunDraft) inContainer(c process.Command, checkpoints string) (process.Command, error) {
	if d.Lane.Container == nil {
		return c, nil
	}
	if d.ImageDir == "" {
		return c, fmt.Errorf("%w: the template had no image when the gang was accepted: submit it again", machine.ErrInput)
	}
	p := d.Program
	p.ContainerDir = d.sharedPaths(p.ContainerDir)[0]
	last := []string{"--home", d.Task.Join("local"), "--pwd", cmp.Or(p.ContainerDir, c.Dir), filepath.Join(d.ImageDir, catalog.ImageFile)}
	if p.Image != nil {
		var err error
		if last, err = d.ownImageArgs(p); err != nil {
			return c, err
		}
	}
	argv := []string{
		c.Path, "--silent", "exec", "--nv", "--no-privs", "--cleanenv",
		"--no-eval", // otherwise a shell would evaluate the gang's params
	}
	if d.UsesUserNamespace() {
		argv = append(argv, "--userns")
	}
	c.Argv = slices.Concat(argv, d.containerMounts(checkpoints), last, c.Argv[1:])
	c.Env = d.containerEnv(c.Env)
	return c, nil
}

// UsesUserNamespace reports whether Apptainer must not use a setuid installation: no_new_privs
// disables that, and it would have the kernel mount a tenant's image.
func (d *LaneDraft) UsesUserNamespace() bool { return d.Lane.RunAsTenant || d.Program.Image != nil }

// containerMounts returns Apptainer's arguments for all bind mounts, which it makes as the lane's user.
func (d *RunDraft) containerMounts(checkpoints string) (args []string) {
	bindAt := func(source, target string, readOnly bool) {
		// The CSV syntax of --mount allows any character in a path.
		spec := fmt.Sprintf(`type=bind,"src=%s","dst=%s"`, strings.ReplaceAll(source, `"`, `""`), strings.ReplaceAll(target, `"`, `""`))
		if readOnly {
			spec += ",ro"
		}
		if source != "" {
			args = append(args, "--mount", spec)
		}
	}
	bind := func(path string, readOnly bool) { bindAt(path, path, readOnly) }
	bind(string(d.LaneDir), false)
	bind(d.Task.Path, false)
	bind(d.Lane.Env["NOMAD_ALLOC_DIR"], false)
	bind(d.ModelDir, true)
	bind(d.ParkingDir, false)
	bind(d.VersionsDir, true)
	if d.AllocMounted {
		bind(d.sharedPaths(d.Task.Path)[0], false)
		bind(d.sharedPaths(d.Lane.AllocDir.Shared())[0], false)
	}
	bind(d.IsolationEnv["TMPDIR"], false)
	if checkpoints != "" {
		bind(filepath.Dir(checkpoints), false)
	}
	for _, v := range d.Overrides.Destinations() { // as in Docker, a relative one starts at the root
		bindAt(gang.VolumePath(v.Source), filepath.Join("/", v.Destination), v.ReadOnly)
	}
	for _, m := range d.Lane.Mounts {
		bind(m.Target, m.ReadOnly)
	}
	if j := d.Overrides.Jobspec; j != nil { // what Nomad's container drivers mount, and the job's own binds
		binds := []gang.Volume{{Source: "local", Destination: "/local"}, {Source: "alloc", Destination: "/alloc"}, {Source: "secrets", Destination: "/secrets"}}
		for _, v := range append(binds, j.Binds...) {
			bindAt(d.BindSource(v), v.Destination, v.ReadOnly)
		}
	}
	return args
}

// BindSource returns the host path of a jobspec's bind mount.
func (d *LaneDraft) BindSource(bind gang.Volume) string {
	switch first, _, _ := strings.Cut(bind.Source, "/"); first {
	case "":
		return bind.Source
	case "alloc":
		return filepath.Join(string(d.Lane.AllocDir), bind.Source)
	}
	return d.Task.Join(bind.Source)
}

// containerEnv returns Apptainer's environment. Variables with the prefix APPTAINERENV_ reach the
// container and override the image's, such as NVIDIA_VISIBLE_DEVICES=all in CUDA images.
func (d *RunDraft) containerEnv(env []string) []string {
	out := []string{"APPTAINER_CONFIGDIR=" + d.Task.Join("local/.apptainer"), "PATH=" + d.Lane.Container.HostPath}
	var explicit []string // these win
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, containerPrefix) && d.Program.Image != nil {
			if name != containerPrefix+"HOME" {
				explicit = append(explicit, variable)
			}
			continue
		}
		hostOnly := strings.HasPrefix(name, "APPTAINER") || slices.Contains(d.Lane.Container.HostEnv, name) && value == d.Lane.Env[name]
		if name != "PATH" && (hostOnly || !strings.HasPrefix(name, "LD_")) {
			out = append(out, variable)
		}
		if !hostOnly && name != "HOME" && ShellName.MatchString(name) {
			out = append(out, containerPrefix+variable)
		}
	}
	// Triton looks for libcuda in the image's linker cache, which --nv does not update.
	const tritonPath = "APPTAINERENV_TRITON_LIBCUDA_PATH="
	if !slices.ContainsFunc(out, func(variable string) bool { return strings.HasPrefix(variable, tritonPath) }) {
		out = append(out, tritonPath+"/.singularity.d/libs")
	}
	if explicit == nil {
		return out
	}
	return envList(envMap(append(out, explicit...)))
}

// ownImageArgs returns the end of Apptainer's command line, up to the program. Each call creates
// a writable layer, because two mounts cannot share one.
func (d *RunDraft) ownImageArgs(p Program) ([]string, error) {
	layer := fmt.Sprintf("%s/%d", layersDir, p.Image.layers.Add(1))
	if err := d.Task.MakePrivate(layersDir, layer, layer+"/upper", layer+"/work"); err != nil {
		return nil, err
	}
	args := []string{"--overlay", d.Task.Join(layer), "--no-mount", "home,cwd", "--home", p.home()}
	file := filepath.Join(p.Image.Dir, catalog.ImageFile)
	if p.Image.Shell == "" {
		return append(args, "--pwd", p.ContainerDir, file), nil
	}
	return append(args, "--pwd", "/", file, p.Image.Shell, "-c", enterAndExec, p.ContainerDir), nil
}

// home returns HOME in a gang's own image. Apptainer takes it only as an option, in which a colon is a separator.
func (p Program) home() string {
	home, set := envMap(p.InnerEnv)["HOME"]
	if !set {
		home = p.Image.Home
	}
	if !filepath.IsAbs(home) || strings.ContainsAny(home, ":\x00") {
		return "/root"
	}
	return home
}
