package keeper

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

var (
	shellName = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	// mountHelpers are the processes through which an unprivileged Apptainer reads an image.
	mountHelpers = []string{"squashfuse", "squashfuse_ll", "fuse-overlayfs", "fuse2fs"}
)

// inContainer completes the Apptainer command of a lane with an image. The container shares
// the lane's cgroup, and the host's network, PID and IPC namespaces. checkpoints is the rank's
// GANGD_CHECKPOINT_DIR, if it has one.
func (r *ranks) inContainer(c process.Command, checkpoints string) (process.Command, error) {
	if r.cfg.Container == nil {
		return c, nil
	}
	image := r.pinDir(gang.PinImage)
	if image == "" {
		return c, fmt.Errorf("%w: the template had no image when the gang was accepted: submit it again", machine.ErrInput)
	}
	p := r.program()
	p.containerDir = r.sharedPaths(p.containerDir)[0]
	last := []string{"--home", filepath.Join(r.cfg.TaskDir, "local"), "--pwd", cmp.Or(p.containerDir, c.Dir), filepath.Join(image, catalog.ImageFile)}
	if p.image != nil {
		var err error
		if last, err = r.ownImageArgs(p); err != nil {
			return c, err
		}
	}
	argv := []string{
		c.Path, "--silent", "exec", "--nv", "--no-privs", "--cleanenv",
		"--no-eval", // otherwise a shell would evaluate the gang's params
	}
	argv = slices.Concat(argv, bindMount(string(r.dir), false), bindMount(r.cfg.TaskDir, false),
		bindMount(r.cfg.Env["NOMAD_ALLOC_DIR"], false), bindMount(r.pinDir(gang.PinModel), true))
	argv = slices.Concat(argv, r.models.dir.Load().containerMounts(), r.sharedPathMounts())
	argv = append(argv, bindMount(r.isolationEnv()["TMPDIR"], false)...)
	if r.usesUserNamespace() {
		argv = append(argv, "--userns")
	}
	if checkpoints != "" {
		argv = append(argv, bindMount(filepath.Dir(checkpoints), false)...)
	}
	argv = append(argv, volumeMounts(r.program().volumes)...)
	for _, m := range r.cfg.Mounts {
		argv = append(argv, bindMount(m.Target, m.ReadOnly)...)
	}
	c.Argv = slices.Concat(argv, r.jobspecMounts(), last, c.Argv[1:])
	c.Env = r.containerEnv(c.Env)
	return c, nil
}

// usesUserNamespace reports whether Apptainer must not use a setuid installation: no_new_privs
// disables that, and it would have the kernel mount a tenant's image.
func (r *ranks) usesUserNamespace() bool { return r.cfg.RunAsTenant || r.program().image != nil }

// prepareContainer lets an unprivileged Apptainer mount the image.
func (r *ranks) prepareContainer() error {
	if r.cfg.Container == nil || !r.usesUserNamespace() {
		return nil
	}
	return r.spawner.AllowFUSE()
}

// bindMount uses --mount, whose CSV syntax allows any character in a path.
func bindMount(path string, readOnly bool) []string { return bindMountAt(path, path, readOnly) }

func bindMountAt(path, target string, readOnly bool) []string {
	if path == "" {
		return nil
	}
	spec := fmt.Sprintf(`type=bind,"src=%s","dst=%s"`, strings.ReplaceAll(path, `"`, `""`), strings.ReplaceAll(target, `"`, `""`))
	if readOnly {
		spec += ",ro"
	}
	return []string{"--mount", spec}
}

// containerEnv returns Apptainer's environment. Variables with the prefix APPTAINERENV_ reach the
// container and override the image's, such as NVIDIA_VISIBLE_DEVICES=all in CUDA images.
func (r *ranks) containerEnv(env []string) []string {
	out := []string{"APPTAINER_CONFIGDIR=" + filepath.Join(r.cfg.TaskDir, "local/.apptainer"), "PATH=" + r.cfg.Container.HostPath}
	var explicit []string // these win
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, containerPrefix) && r.program().image != nil {
			if name != containerPrefix+"HOME" {
				explicit = append(explicit, variable)
			}
			continue
		}
		hostOnly := strings.HasPrefix(name, "APPTAINER") || slices.Contains(r.cfg.Container.HostEnv, name) && value == r.cfg.Env[name]
		if name != "PATH" && (hostOnly || !strings.HasPrefix(name, "LD_")) {
			out = append(out, variable)
		}
		if !hostOnly && name != "HOME" && shellName.MatchString(name) {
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
	return lastValues(append(out, explicit...))
}

// contained returns the processes in a rank's container, parents first; none without a container.
func (r *ranks) contained(rankPID int) []process.Stat {
	if r.cfg.Container == nil {
		return nil
	}
	below, _ := process.Descendants(rankPID) // on failure, callers fall back to Apptainer's own process
	return slices.DeleteFunc(below, func(p process.Stat) bool {
		name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", p.PID))
		return p.State == 'Z' || slices.Contains(mountHelpers, strings.TrimSpace(string(name)))
	})
}

// programPID returns the process that runs the template's command.
func (r *ranks) programPID(rankPID int) int {
	if inside := r.contained(rankPID); len(inside) > 0 {
		return inside[0].PID
	}
	return rankPID
}

// signalRank signals a rank's process group, except for Apptainer's processes: one would deliver
// the signal a second time, and the others would unmount the image under the program.
func (r *ranks) signalRank(child *process.Child, s syscall.Signal) error {
	if s == syscall.SIGKILL || child.Signal(0) != nil {
		return child.Signal(s)
	}
	inside := r.contained(child.PID)
	if len(inside) == 0 {
		return child.Signal(s)
	}
	var errs []error
	programGroup, _ := syscall.Getpgid(inside[0].PID)
	for _, p := range inside {
		if group, err := syscall.Getpgid(p.PID); err == nil && group == programGroup {
			errs = append(errs, process.Ref{PID: p.PID, Started: p.Started}.Signal(s))
		}
	}
	return errors.Join(errs...)
}
