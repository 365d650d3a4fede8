package hooks

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// serviceHome is the service user's home directory in weights_dir. It outlasts lanes, because
// libraries cache downloaded models and compiled kernels there.
const serviceHome = "service-home"

// prepareServiceUser gives the service user a name and a home, and access to the lane's program and files.
func (h *Isolation) prepareServiceUser(d *launch.LaneDraft) (account, error) {
	home, err := makeServiceHome(d.Lane.Node.WeightsDir)
	if err != nil {
		d.Log.Warn("the ranks' home directory will not outlast the lane", "error", err)
		home = d.Task.Join("local")
	}
	ids := gang.UnixUser(fmt.Sprintf("%d:%[1]d", lane.ServiceID))
	a, err := findAccount(ids, lane.ServiceUser, home)
	if err != nil {
		return a, err
	}
	if a.name != lane.ServiceUser {
		return a, fmt.Errorf(`run_as = "service" needs UID %d, which belongs to %s on this node: set the task's user instead`, lane.ServiceID, a.name)
	}

	view := ownAllocation(d)
	view.Keep = append(view.Keep, d.Lane.Command, a.home, cache.VersionsDir(d.Lane.Node.WeightsDir))
	if program, err := filepath.EvalSymlinks(d.Lane.Command); err == nil {
		view.Keep = append(view.Keep, installation(program)) // such as the base of a virtual environment
	}
	view.Replace, err = a.accountFiles(d.Lane.AllocDir)
	if err != nil {
		return a, err
	}
	// The program is the operator's own, so it may run even if the isolation fails, as it does with a fixed user.
	if err := h.Spawner.Cover(view.OpenTo(d.Task.User)); err != nil {
		d.Log.Warn("the ranks see other allocations, and their user has no name", "error", err)
		return a, nil
	}
	d.HiddenDirs = view.Hide
	return a, nil
}

func makeServiceHome(weightsDir string) (string, error) {
	if err := cache.MakeDir(weightsDir); err != nil {
		return "", err
	}
	home := filepath.Join(weightsDir, serviceHome)
	if err := os.MkdirAll(home, 0o700); err != nil {
		return "", err
	}
	return home, os.Chown(home, lane.ServiceID, lane.ServiceID)
}
