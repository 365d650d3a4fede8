// Package gpus waits until a lane's GPUs are free, and confines its ranks to them.
package gpus

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/devfiles"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

// minSharedMiB is the recommended free space in /dev/shm when ranks start. NCCL uses a few MiB there for each pair of
// ranks, and PyTorch's data loaders store whole batches there.
const minSharedMiB = 1024

// Hook is the launch.Hook for a lane's GPUs.
type Hook struct {
	NVML    func() (NVML, error)
	Group   cgroup.Group
	Warn    func(string)
	Spawner *process.Spawner
	Root    string // the root of the node's file system

	view launch.GPUView
}

func (h *Hook) PrepareLane(ctx context.Context, a machine.Prepare, d *launch.LaneDraft) error {
	channel := imexChannel(d.Lane, a.For.GetTenant())
	extraGlobs := append([]string{devfiles.IMEXChannel(channel)}, d.Lane.Node.Devices...)
	if !a.AfterReset { // the lane keeps its GPUs and cgroup
		if err := h.awaitEarlierLanes(ctx, d); err != nil {
			return err
		}
		h.createDevices(ctx, d.Lane, channel)
		h.view = h.confine(d, extraGlobs)
		warnOfLimits(d)
	} else if err := awaitFree(ctx, h.NVML, d.Lane.GPUs); err != nil {
		return err
	}
	if err := h.hideOtherChannels(extraGlobs); err != nil {
		d.Log.Warn("the ranks can see IMEX channels that they cannot open", "error", err)
	}
	d.CgroupView = h.view
	h.warnOfReplacedEnv(d)
	return nil
}

func (h Hook) PrepareRun(ctx context.Context, d *launch.RunDraft) error {
	if d.Lane.Resident() { // a resident runner's own ranks are using the GPUs
		return nil
	}
	return awaitFree(ctx, h.NVML, d.Lane.GPUs)
}

// warnOfReplacedEnv reports the variables of the template or the gang that DeviceEnv replaces.
func (h Hook) warnOfReplacedEnv(d *launch.LaneDraft) {
	env := d.DeviceEnv()
	for _, name := range slices.Sorted(maps.Keys(env)) {
		value, set := d.Program.LookupEnv(name)
		// A task also has the variables of Nomad's own environment, as this process does.
		if inherited, ok := os.LookupEnv(name); set && value != env[name] && (!ok || value != inherited) {
			h.Warn(fmt.Sprintf("ignoring %s=%s in env: gangd assigns the GPUs, and sets it to %s; the template's visible_devices selects indexes or UUIDs",
				name, value, env[name]))
		}
	}
}

// warnOfLimits logs the node's resource limits that are too low. A program that reaches one of them fails with a bus
// error, or with an NCCL message that does not name the limit.
func warnOfLimits(d *launch.LaneDraft) {
	sharedMiB := uint64(minSharedMiB)
	var shm unix.Statfs_t
	if err := unix.Statfs("/dev/shm", &shm); err == nil {
		sharedMiB = shm.Bavail * uint64(shm.Bsize) >> 20
	}
	locked := unix.Rlimit{Cur: unix.RLIM_INFINITY}
	if _, err := os.Stat("/dev/infiniband"); err == nil { // only RDMA locks much memory
		_ = unix.Getrlimit(unix.RLIMIT_MEMLOCK, &locked)
	}
	for _, warning := range limitWarnings(sharedMiB, locked.Cur) {
		d.Log.Warn(warning)
	}
}

func limitWarnings(sharedMiB, lockedBytes uint64) []string {
	var warnings []string
	if sharedMiB < minSharedMiB {
		warnings = append(warnings, fmt.Sprintf("ranks may run out of shared memory: /dev/shm has %d MiB free, and should have %d; remove stale files, or enlarge it with mount -o remount,size=50%% /dev/shm",
			sharedMiB, minSharedMiB))
	}
	if lockedBytes != unix.RLIM_INFINITY {
		warnings = append(warnings, fmt.Sprintf("ranks may fail to use RDMA: they can lock %d KiB of memory, and the limit could not be raised; set LimitMEMLOCK=infinity for the service that runs Nomad",
			lockedBytes>>10))
	}
	return warnings
}
