package keeper

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

// tempMount is the ranks' default TMPDIR. The directory's host path would be too long for Unix sockets.
const tempMount = "/run/gangd-tmp"

var hostTempDirs = []string{"/tmp", "/var/tmp"}

var errNotIsolated = errors.New("the lane does not have its tenant's user yet")

// isolate sets up what separates the lane from others, before any rank starts.
func (r *ranks) isolate(run *linkpb.Run) error {
	env := make(map[string]string)
	temp, err := r.cfg.AllocDir.MakeTemp()
	if err != nil {
		return fmt.Errorf("create the lane's temporary directory: %w", err)
	}
	if r.seesMounts() {
		if err := r.spawner.Mount(func() (*os.Root, error) { return os.OpenRoot(temp) }, tempMount); err != nil {
			r.log.Warn("the lane has no private TMPDIR", "error", err)
		} else {
			env["TMPDIR"] = tempMount
		}
	}
	if r.cfg.RunAsTenant {
		account, err := r.becomeTenant(run, temp)
		if err != nil {
			return err
		}
		env["HOME"], env["USER"], env["LOGNAME"] = account.home, account.name, account.name
	}
	if r.cfg.RunAsTenant || r.cfg.Overrides != nil {
		r.protectLogs()
	}
	r.isolatedEnv.Store(&env)
	return nil
}

// seesMounts is false behind a launcher, which may have a daemon start the ranks, as Docker does.
func (r *ranks) seesMounts() bool { return r.cfg.LauncherLen == 0 || r.cfg.Container != nil }

// isolationEnv returns the default variables that isolate has chosen.
func (r *ranks) isolationEnv() map[string]string {
	if env := r.isolatedEnv.Load(); env != nil {
		return *env
	}
	return nil
}

// protectLogs uses both permissions, which Nomad resets when it restarts, and a mount, which binds only this lane.
func (r *ranks) protectLogs() {
	if err := errors.Join(r.cfg.AllocDir.ProtectLogs(), r.spawner.MountReadOnly(r.cfg.AllocDir.Logs())); err != nil {
		r.log.Warn("failed to protect Nomad's log directory from the ranks", "error", err)
	}
}

// becomeTenant gives the lane to the user of the gang that it was opened for.
func (r *ranks) becomeTenant(run *linkpb.Run, temp string) (account, error) {
	if run.GetRunAs() == "" {
		return account{}, fmt.Errorf(`%w: the template did not have run_as = "tenant" when the gang was accepted: submit it again`, machine.ErrInput)
	}
	a, err := findAccount(gang.UnixUser(run.GetRunAs()), run.GetTenant(), filepath.Join(r.cfg.TaskDir, "local"))
	if err != nil {
		return a, fmt.Errorf("cannot run as the user of tenant %s: %w", run.GetTenant(), err)
	}
	view, err := r.tenantView(a, temp)
	if err == nil {
		err = r.spawner.Isolate(view)
	}
	if err != nil {
		return a, fmt.Errorf(`this node cannot isolate tenants: run_as = "tenant" requires a Nomad client that runs as root, and Linux 5.8 or newer: %w`, err)
	}
	r.user = a.credential
	return a, r.cfg.AllocDir.Restrict(r.user)
}

// tenantView hides other allocations, other models' weights and the host's temporary files.
func (r *ranks) tenantView(a account, temp string) (process.Isolation, error) {
	view := process.Isolation{
		Hide: []string{filepath.Dir(string(r.cfg.AllocDir)), r.cfg.Node.WeightsDir},
		Keep: []string{
			installation(r.cfg.Command), string(r.cfg.AllocDir), string(r.dir),
			r.cfg.Checkpoint.SharedDir, r.pinDir(gang.PinModel), r.pinDir(gang.PinImage),
		},
	}
	for _, dir := range hostTempDirs {
		view.Replace = append(view.Replace, process.Bind{Source: temp, Target: dir})
	}
	for _, m := range r.cfg.Mounts {
		view.Keep = append(view.Keep, m.Target)
	}
	for path, entry := range a.missingEntries {
		content, err := os.ReadFile(path)
		if err != nil {
			return view, err
		}
		extended, err := r.cfg.AllocDir.WriteFile(filepath.Base(path), append([]byte(entry+"\n"), content...))
		if err != nil {
			return view, err
		}
		view.Replace = append(view.Replace, process.Bind{Source: extended, Target: path})
	}
	return view, nil
}

// installation returns PREFIX for PREFIX/bin/NAME, such as a virtual environment, and otherwise the program itself.
func installation(program string) string {
	bin := filepath.Dir(program)
	if prefix := filepath.Dir(bin); filepath.Base(bin) == "bin" && !slices.Contains(hostTempDirs, prefix) {
		return prefix
	}
	return program
}
