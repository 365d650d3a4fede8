package launch

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/keeper/checkpoints"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

// Image is the mounted image of a lane.
type Image struct {
	*container.Runtime
	// Env holds defaults, which all other variables override.
	Env []string
	// HostDirs are directories of the host that the containers see at the same paths.
	HostDirs []string
	// ManyUsers is true if the ranks may change to other users of the image.
	ManyUsers bool
}

// CreateContainers creates a container for each rank.
func (d *RunDraft) CreateContainers(ctx context.Context) error {
	for local := range d.Lane.Ranks() {
		rankVars := d.rankEnv(local)
		command, err := d.resolve(d.command(local, rankVars), local)
		if err != nil {
			return err
		}
		spec := d.containerSpec(rankVars)
		spec.Dir = command.Dir
		spec.SharesLayer = d.sharesLayer(local)
		spec.Program = d.afterSetup(command).Argv[0]
		spec.SearchPath = envMap(command.Env)["PATH"]
		created, err := d.Image.Create(ctx, spec)
		if err != nil {
			return err
		}
		d.Containers = append(d.Containers, created)
	}
	return nil
}

// sharesLayer reports whether a rank uses the writable layer of the member's first rank, in which the setup runs.
func (d *RunDraft) sharesLayer(local int) bool { return local > 0 && d.Overrides.Setup != "" }

// inContainer wraps a resolved command so that it runs in a rank's container, if the lane has an image.
func (d *RunDraft) inContainer(c process.Command, local int) process.Command {
	if d.Image == nil {
		return c
	}
	return d.Containers[local].Command(c)
}

// containerSpec returns the spec of a rank's container, which has gangd's directories at the same paths as the host.
// env holds the rank's own variables.
func (d *RunDraft) containerSpec(env map[string]string) (s container.Spec) {
	var saves string
	if dir := env[checkpoints.EnvDir]; dir != "" {
		saves = filepath.Dir(dir)
	}
	task := []string{d.Task.Path, d.Lane.AllocDir.Shared()}
	s.Hide = d.HiddenDirs
	s.Keep = append(d.sharedPaths(task...), saves, d.ModelDir, d.ParkingDir, d.VersionsDir)
	for _, dir := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(task, s.Keep, []string{string(d.LaneDir)})))) {
		if dir != "" {
			s.Binds = append(s.Binds, container.Bind{Source: dir, Target: dir, ReadOnly: dir == d.ModelDir || dir == d.VersionsDir})
		}
	}
	s.Binds = mountOrder(s.Binds, d.volumeBinds())
	if d.Lane.Resident() {
		s.Keep = append(s.Keep, string(d.LaneDir))
	}
	if d.Image.ManyUsers { // the allocation directory keeps the host's other users out
		s.Share = []string{d.Task.Join(taskdir.Files), d.Task.Join(taskdir.Output), env["GANGD_OUTPUT_DIR"]}
		if d.Lane.Checkpoint.SharedDir == "" {
			s.Share = append(s.Share, saves, env[checkpoints.EnvDir], env["TMPDIR"])
		}
	}
	return s
}

// volumeBinds returns the mounts at paths that the template or the gang has chosen.
func (d *LaneDraft) volumeBinds() []container.Bind {
	var binds []container.Bind
	for _, dir := range d.Image.HostDirs {
		binds = append(binds, container.Bind{Source: dir, Target: dir})
	}
	for _, v := range d.Overrides.Destinations() { // as in Docker, a relative destination starts at the root
		binds = append(binds, container.Bind{Source: gang.VolumePath(v.Source), Target: filepath.Join("/", v.Destination), ReadOnly: v.ReadOnly})
	}
	for _, m := range d.Lane.Mounts {
		if !strings.HasPrefix(m.Target, d.Task.Path+"/") { // mounts in the task directory are included in its bind
			binds = append(binds, container.Bind{Source: m.Target, Target: m.Target, ReadOnly: m.ReadOnly})
		}
	}
	if j := d.Overrides.Jobspec; j != nil { // what Nomad's container drivers mount, and the job's own binds
		usual := []gang.Volume{{Source: "local", Destination: "/local"}, {Source: "alloc", Destination: "/alloc"}, {Source: "secrets", Destination: "/secrets"}}
		for _, v := range append(usual, j.Binds...) {
			binds = append(binds, container.Bind{
				Source: d.BindSource(v), Target: filepath.Clean(v.Destination), ReadOnly: v.ReadOnly, OfHost: filepath.IsAbs(v.Source), Create: true,
			})
		}
	}
	return binds
}

// MountsAt reports whether the template or the gang mounts something at a path of the containers.
func (d *LaneDraft) MountsAt(path string) bool {
	return slices.ContainsFunc(d.volumeBinds(), func(b container.Bind) bool { return b.Target == path })
}

// mountOrder returns the binds of a container in the order in which they must be mounted. gangd's directories come
// before the volumes, so that no mount point is created in a volume. If a read-only volume whose source and target are
// the same path would cover one of gangd's directories, that directory is mounted again, so that it stays writable.
// Parent directories come before their children.
func mountOrder(gangdDirs, volumes []container.Bind) []container.Bind {
	covered := slices.DeleteFunc(slices.Clone(gangdDirs), func(dir container.Bind) bool {
		return !slices.ContainsFunc(volumes, func(v container.Bind) bool {
			return v.ReadOnly && filepath.Clean(v.Source) == v.Target && strings.HasPrefix(dir.Target+"/", v.Target+"/")
		})
	})
	volumes = slices.Concat(volumes, covered)
	slices.SortStableFunc(volumes, func(a, b container.Bind) int { return cmp.Compare(a.Target, b.Target) })
	return slices.Concat(gangdDirs, volumes)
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

// ConfiguredContainerEnv returns HOME, and the variables that the image, the template and the gang set in the containers.
func (d *LaneDraft) ConfiguredContainerEnv() map[string]string {
	idle := RunDraft{LaneDraft: *d}
	return envMap(idle.containerEnv(envList(d.Program.Env), d.Program.InnerEnv))
}

// containerEnv returns a container's environment: the lane's variables without those inherited from the node, plus
// the image's and the gang's.
func (d *RunDraft) containerEnv(laneEnv, gangEnv []string) []string {
	env := envMap(laneEnv)
	maps.DeleteFunc(env, func(name, value string) bool {
		inherited := slices.Contains(d.Lane.Container.HostEnv, name) && value == d.Lane.Env[name]
		namesHostUser := d.Image.ManyUsers && (name == "USER" || name == "LOGNAME")
		return inherited || namesHostUser
	})
	env["HOME"] = d.sharedPaths(d.Image.Home())[0]
	return envList(envMap(slices.Concat(d.Image.Env, envList(env), gangEnv)))
}
