package keeper

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// applyJobspec creates a translated job's files, since its command may be one of them. They are
// written again when the run's variables are known.
func (r *ranks) applyJobspec(j *gang.Jobspec) error {
	if j == nil {
		return nil
	}
	for _, file := range j.Files {
		if err := r.writeJobspecFile(file, false); err != nil {
			return fmt.Errorf("%w: template %q: %w", machine.ErrInput, file.Destination, err)
		}
	}
	for _, bind := range j.Binds { // Docker creates a missing source; for any other fault, Apptainer reports it
		if source := filepath.Join(r.cfg.TaskDir, bind.Source); source == r.bindSource(bind) && !r.onVolume(source) {
			if dir, err := r.makeTaskDirs(bind.Source); err == nil {
				dir.Close()
			}
		}
	}
	r.jobspec.Store(j)
	return nil
}

// addJobspecEnv adds the variables that Nomad would give the job's own task to those of a run.
func (r *ranks) addJobspecEnv(env map[string]string, run *linkpb.Run) {
	j := r.jobspec.Load()
	if j == nil {
		return
	}
	address := r.cfg.Node.AdvertiseAddress
	for _, variable := range r.env(0, env) {
		variable, isPort := strings.CutPrefix(variable, "GANGD_PORT_")
		if label, port, _ := strings.Cut(variable, "="); isPort {
			for _, prefix := range []string{"NOMAD_", "NOMAD_HOST_", "NOMAD_ALLOC_"} {
				env[prefix+"PORT_"+label], env[prefix+"IP_"+label], env[prefix+"ADDR_"+label] = port, address, net.JoinHostPort(address, port)
			}
		}
	}
	maps.Copy(env, j.Env)
	env["NOMAD_ALLOC_INDEX"] = strconv.Itoa(int(run.GetMember()))
	env["NOMAD_ALLOC_NAME"] = fmt.Sprintf("%s.%s[%d]", j.Env["NOMAD_JOB_ID"], j.Env["NOMAD_GROUP_NAME"], run.GetMember())
}

// renderJobspecFiles expands the variables in the job's files, as local rank 0 sees them.
func (r *ranks) renderJobspecFiles(env map[string]string) error {
	j := r.jobspec.Load()
	if j == nil {
		return nil
	}
	values := make(map[string]string)
	for _, variable := range r.env(0, env) {
		name, value, _ := strings.Cut(variable, "=")
		values[name] = value
	}
	for _, file := range j.Files {
		var err error
		if file.Data, err = taskconfig.ExpandRunVariables(file.Data, values); err == nil {
			err = r.writeJobspecFile(file, true)
		}
		if err != nil {
			return fmt.Errorf("%w: template %q: %w", machine.ErrInput, file.Destination, err)
		}
	}
	return nil
}

// writeJobspecFile writes as root to a path of the tenant's choice. It therefore follows no link,
// stays off volumes, and replaces only a file that it has created.
func (r *ranks) writeJobspecFile(file gang.JobspecFile, replace bool) error {
	if r.onVolume(filepath.Join(r.cfg.TaskDir, file.Destination)) {
		return errors.New("the destination is on a volume")
	}
	dir, err := r.makeTaskDirs(path.Dir(file.Destination))
	if err != nil {
		return err
	}
	defer dir.Close()
	name := path.Base(file.Destination)
	if replace {
		_ = dir.Remove(name) // if it stays, the exclusive creation fails
	}
	f, err := dir.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.WriteString(file.Data); err == nil && r.user != nil {
		err = f.Chown(r.user.UID, r.user.GID)
	}
	return errors.Join(err, f.Chmod(fs.FileMode(file.Mode)), f.Close())
}

func (r *ranks) onVolume(name string) bool {
	return slices.ContainsFunc(r.cfg.Mounts, func(m lane.Mount) bool { return strings.HasPrefix(name+"/", filepath.Clean(m.Target)+"/") })
}

// makeTaskDirs opens a directory below the task's. Those that it creates belong to the lane's user.
func (r *ranks) makeTaskDirs(name string) (*os.Root, error) {
	dir, err := os.OpenRoot(r.cfg.TaskDir)
	for part := range strings.SplitSeq(name, "/") {
		if err != nil {
			break
		}
		parent := dir
		if err = parent.Mkdir(part, 0o755); err == nil {
			err = own(parent, part, r.user)
		}
		if err == nil || errors.Is(err, fs.ErrExist) {
			dir, err = openChild(parent, part)
		}
		parent.Close()
	}
	return dir, err
}

// jobspecMounts returns Apptainer's arguments for the directories that Nomad's container drivers
// mount, and for the job's own binds. Apptainer mounts them as the lane's user.
func (r *ranks) jobspecMounts() []string {
	j := r.jobspec.Load()
	if j == nil {
		return nil
	}
	var args []string
	binds := []gang.Volume{{Source: "local", Destination: "/local"}, {Source: "alloc", Destination: "/alloc"}, {Source: "secrets", Destination: "/secrets"}}
	for _, bind := range append(binds, j.Binds...) {
		args = append(args, bindMountAt(r.bindSource(bind), bind.Destination, bind.ReadOnly)...)
	}
	return args
}

func (r *ranks) bindSource(bind gang.Volume) string {
	switch first, _, _ := strings.Cut(bind.Source, "/"); first {
	case "":
		return bind.Source
	case "alloc":
		return filepath.Join(string(r.cfg.AllocDir), bind.Source)
	}
	return filepath.Join(r.cfg.TaskDir, bind.Source)
}
