package task

import (
	"cmp"
	"errors"
	"os"

	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// prepareAllocDir guards the directory of a lane that runs tenants' code. It also records Nomad's alloc_dir for
// recoverAllocDirs, because Nomad reveals it only with a task. The record is in weights_dir, which is the driver's
// only persistent directory.
func (d *Driver) prepareAllocDir(task plugin.TaskConfig) error {
	alloc := allocdir.Dir(task.AllocDir)
	durable := d.currentConfig().WeightsDir
	if _, busy := purging.Load(alloc); busy {
		return errors.New("the lane has closed, and its files are being deleted")
	}
	if err := cmp.Or(cache.MakeDir(durable), spool.RecordLocation(durable, alloc)); err != nil {
		d.log.Warn("failed to write to weights_dir; after a reboot, partial output will wait for the next lane", "error", err)
	}
	block, _ := decodeLaneConfig(task) // laneConfig reports the error
	needs := block.Isolation()
	if !needs.TenantCode || os.Geteuid() != 0 {
		return nil
	}
	guard, err := probeKernel().checkTemplate(needs, d.currentConfig().AllowWeakIsolation)
	if err != nil || !guard {
		return err
	}
	return alloc.Guard(task.Name)
}

// recoverAllocDirs restores the spool's link and the guards after a reboot. It must run before the first fingerprint,
// for which Nomad waits before it restores its allocations.
func (d *Driver) recoverAllocDirs(c nodeConfig) {
	if err := spool.Recover(c.WeightsDir, c.StateDir); err != nil {
		d.log.Warn("failed to find the partial output from before a reboot", "error", err)
	}
	d.logGuardError(errors.Join(allocdir.RecoverGuards(spool.AllocDir(c.WeightsDir)), allocdir.RecoverGuards(c.AllocDir)))
}

func (d *Driver) logGuardError(err error) {
	if err != nil {
		d.log.Error("failed to protect Nomad from symbolic links in allocation directories", "error", err)
	}
}
