package hooks

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

// tempMount is the ranks' default TMPDIR. The directory's host path would be too long for Unix sockets.
const tempMount = "/run/gangd-tmp"

var (
	hostTempDirs = []string{"/tmp", "/var/tmp"}
	// scratchDirs are the host's in-memory directories to which ordinary programs expect to write.
	scratchDirs = []string{"/dev/shm", "/run/lock", "/run/screen"}
	// systemDirs belong to the operating system, whose packages create world-writable directories such as /var/crash.
	// A world-writable directory elsewhere is assumed to be one that an operator created for jobs.
	systemDirs = []string{"/dev", "/run", "/var"}
)

// Isolation separates the lane from other lanes, and makes it run as its tenant's user.
type Isolation struct {
	launch.LaneOnly
	Spawner *process.Spawner

	// worldWritable caches the result of findWorldWritable, because the search would delay each gang of a reused lane.
	worldWritable []string
	searched      bool
}

func (h *Isolation) PrepareLane(_ context.Context, a machine.Prepare, d *launch.LaneDraft) error {
	env := make(map[string]string)
	temp, err := d.Lane.AllocDir.MakeTemp()
	if err != nil {
		return fmt.Errorf("create the lane's temporary directory: %w", err)
	}
	if d.Lane.SeesMounts() && d.Lane.Container == nil { // a container has its own /tmp
		if err := h.Spawner.Mount(func() (*os.Root, error) { return os.OpenRoot(temp) }, tempMount); err != nil {
			d.Log.Warn("the lane has no private TMPDIR", "error", err)
		} else {
			env["TMPDIR"] = tempMount
		}
	}
	if d.Lane.RunAsTenant {
		account, err := h.becomeTenant(d, a.For, temp)
		if err != nil {
			return err
		}
		d.TempDirs = hostTempDirs
		account.setEnv(env)
	} else if d.Lane.RunAsService {
		account, err := h.prepareServiceUser(d)
		if err != nil {
			return err
		}
		account.setEnv(env)
	} else if d.Lane.Overrides != nil && os.Geteuid() == 0 {
		if err := h.confineFixedUser(d); err != nil {
			return fmt.Errorf("hide other allocations from the ranks, which needs CAP_SYS_ADMIN: %w", err)
		}
	}
	if dir := d.Lane.AllocDir; d.Lane.RunAsTenant || d.Lane.Overrides != nil {
		// Both are needed: Nomad resets the permissions when it restarts, and the read-only mount affects only this lane.
		if err := errors.Join(dir.ProtectLogs(d.Lane.MountTargets()), h.Spawner.MountReadOnly(dir.Logs())); err != nil {
			d.Log.Warn("failed to protect Nomad's logs from the ranks", "error", err)
		}
	}
	if a.AfterReset && os.Geteuid() == 0 { // the logs hold the output of earlier gangs
		if err := errors.Join(os.Chmod(d.Lane.AllocDir.Logs(), 0o700), h.Spawner.Hide(d.Lane.AllocDir.Logs())); err != nil {
			d.Log.Warn("failed to hide Nomad's logs from the ranks", "error", err)
		}
	}
	d.IsolationEnv = env
	return nil
}

// confineFixedUser keeps tenants' code out of the world-writable directories of other tasks, which may run as root.
func (h *Isolation) confineFixedUser(d *launch.LaneDraft) error {
	view := ownAllocation(d)
	if err := h.Spawner.Cover(view); err != nil {
		return err
	}
	d.HiddenDirs = view.Hide
	if d.Lane.Container == nil { // a container's user namespace has the same effect
		if err := h.Spawner.Confine(); err != nil {
			d.Log.Warn("the ranks can control all processes of their user: use run_as, or an account that nothing else uses", "error", err)
		}
	}
	return nil
}

// becomeTenant makes the lane run as the user of the gang that it was opened for.
func (h *Isolation) becomeTenant(d *launch.LaneDraft, run *linkpb.Run, temp string) (account, error) {
	if run.GetRunAs() == "" {
		return account{}, fmt.Errorf(`%w: the template did not have run_as = "tenant" when the gang was accepted: submit it again`, machine.ErrInput)
	}
	name := "gangd-" + strings.ReplaceAll(run.GetTenant(), "/", "-")
	a, err := findAccount(gang.UnixUser(run.GetRunAs()), name, d.Task.Join("local"))
	if err != nil {
		return a, fmt.Errorf("cannot run as the user of tenant %s: %w", run.GetTenant(), err)
	}
	view, err := tenantView(d, a, temp)
	if err == nil {
		view.ReadOnly, err = h.findWorldWritable(d, a)
	}
	if err == nil {
		err = h.Spawner.Isolate(view)
	}
	if err != nil {
		return a, fmt.Errorf(`this node cannot isolate tenants: run_as = "tenant" requires a Nomad client that runs as root: %w`, err)
	}
	d.Task.User = a.credential
	d.HiddenDirs = view.Hide
	return a, d.Lane.AllocDir.Restrict(d.Task.User)
}

// findWorldWritable lists the system's directories in which a gang could leave files for later ones.
func (h *Isolation) findWorldWritable(d *launch.LaneDraft, a account) ([]string, error) {
	if h.searched {
		return h.worldWritable, nil
	}
	roots := systemDirs
	if d.Lane.Container != nil { // a container sees the other directories only through the binds that it requests
		roots = []string{"/dev"}
	}
	laneDirs := []string{tempMount, filepath.Dir(string(d.Lane.AllocDir)), string(d.LaneDir), d.Lane.Checkpoint.SharedDir, a.home}
	dirs, err := process.WorldWritableDirs(roots, slices.Concat(laneDirs, d.Lane.MountTargets(), hostTempDirs, scratchDirs))
	if err != nil {
		return nil, fmt.Errorf("find world-writable directories: %w", err)
	}
	h.worldWritable = dirs
	h.searched = true
	return dirs, nil
}

// ownAllocation returns a view that hides the node's other allocations.
func ownAllocation(d *launch.LaneDraft) process.Isolation {
	view := process.Isolation{
		Hide: []string{filepath.Dir(string(d.Lane.AllocDir))},
		Keep: []string{
			installation(d.Lane.Command), string(d.Lane.AllocDir), string(d.LaneDir),
			d.Lane.Checkpoint.SharedDir, d.ModelDir,
		},
	}
	view.Keep = append(view.Keep, d.Lane.MountTargets()...)
	return view
}

// tenantView extends ownAllocation to hide other models' weights and the host's temporary files.
func tenantView(d *launch.LaneDraft, a account, temp string) (process.Isolation, error) {
	view := ownAllocation(d)
	view.Hide = append(view.Hide, d.Lane.Node.WeightsDir)
	view.AllowSetuid = d.Lane.Container != nil
	view.Scratch = scratchDirs
	for _, dir := range hostTempDirs {
		view.Replace = append(view.Replace, process.Bind{Source: temp, Target: dir})
	}
	files, err := a.accountFiles(d.Lane.AllocDir)
	view.Replace = append(view.Replace, files...)
	return view, err
}

// installation returns PREFIX for PREFIX/bin/NAME, such as a virtual environment, and otherwise the program itself.
func installation(program string) string {
	bin := filepath.Dir(program)
	if prefix := filepath.Dir(bin); filepath.Base(bin) == "bin" && !slices.Contains(hostTempDirs, prefix) {
		return prefix
	}
	return program
}

// account is a tenant's Unix user, or the service user, on this node.
type account struct {
	credential *process.Credential
	name, home string
	// missingEntries holds the lines that /etc/passwd and /etc/group lack, keyed by file. Apptainer, Open MPI and getpwuid fail without them.
	missingEntries map[string]string
}

func (a account) setEnv(env map[string]string) {
	env["HOME"] = a.home
	env["USER"] = a.name
	env["LOGNAME"] = a.name
}

// accountFiles returns copies of /etc/passwd and /etc/group that have the missing entries.
func (a account) accountFiles(dir allocdir.Dir) ([]process.Bind, error) {
	var files []process.Bind
	for path, entry := range a.missingEntries {
		content, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		extended, err := dir.WriteFile(filepath.Base(path), append([]byte(entry+"\n"), content...))
		if err != nil {
			return nil, err
		}
		files = append(files, process.Bind{Source: extended, Target: path})
	}
	return files, nil
}

// findAccount resolves a user. name and home are the fallbacks if the node lacks the account or its home directory.
func findAccount(u gang.UnixUser, name, home string) (account, error) {
	a := account{name: name, home: home, missingEntries: make(map[string]string)}
	uid, gid, numeric := u.IDs()
	var err error
	if numeric {
		a.credential = &process.Credential{UID: uid, GID: gid}
	} else {
		a.credential, err = process.Lookup(string(u))
		if err != nil {
			return a, fmt.Errorf("%w; create the account on every node, or change the tenant's user in the agent configuration", err)
		}
	}
	if a.credential.Privileged() {
		return a, fmt.Errorf("user %s is root or in the root group; change the tenant's user in the agent configuration", u)
	}
	uid = a.credential.UID
	gid = a.credential.GID
	existing, err := user.LookupId(strconv.Itoa(uid))
	switch {
	case errors.As(err, new(user.UnknownUserIdError)):
		a.missingEntries["/etc/passwd"] = fmt.Sprintf("%s:x:%d:%d::%s:/bin/sh", a.name, uid, gid, a.home)
	case err != nil:
		return a, err
	case gang.IsAssignedID(uid):
		return a, fmt.Errorf("gangd assigned UID %d, which belongs to %s on this node; set the tenant's user in the agent configuration", uid, existing.Username)
	default:
		a.name = existing.Username
		if info, err := os.Stat(existing.HomeDir); err == nil && info.IsDir() && existing.HomeDir != "/" {
			a.home = existing.HomeDir
		}
	}
	if _, err := user.LookupGroupId(strconv.Itoa(gid)); err != nil {
		a.missingEntries["/etc/group"] = fmt.Sprintf("%s:x:%d:", a.name, gid)
	}
	return a, nil
}
