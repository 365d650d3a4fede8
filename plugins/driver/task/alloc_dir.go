package task

import (
	"cmp"
	"fmt"
	"os"

	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// prepareAllocDir guards the directory of a lane that runs tenants' code. It also records Nomad's alloc_dir for
// recoverAllocDirs: Nomad reveals it only with a task, and weights_dir is the driver's only persistent directory.
func (d *Driver) prepareAllocDir(task plugin.TaskConfig) error {
	alloc, durable := allocdir.Dir(task.AllocDir), d.node().WeightsDir
	err := cmp.Or(cache.MakeDir(durable), spool.Remember(durable, alloc))
	own, _ := laneBlock(task) // laneConfig reports the error
	if tenantCode := own.RunAs != "" || len(own.AllowOverrides) > 0; !tenantCode || os.Geteuid() != 0 {
		if err != nil {
			d.log.Warn("failed to write to weights_dir; after a reboot, partial output will wait for the next lane", "error", err)
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("a template with run_as or allow_overrides needs a writable weights_dir: %w", err)
	}
	if err := alloc.Guard(); err != nil {
		return fmt.Errorf("this node cannot run a template with run_as or allow_overrides: %w", err)
	}
	return nil
}

// recoverAllocDirs must precede the first fingerprint, for which Nomad waits before it restores its allocations.
func (d *Driver) recoverAllocDirs(c nodeConfig) {
	if err := spool.Recover(c.WeightsDir, c.StateDir); err != nil {
		d.log.Warn("failed to find the partial output from before a reboot", "error", err)
	}
	if err := allocdir.RecoverGuards(cmp.Or(spool.AllocDir(c.WeightsDir), c.AllocDir)); err != nil {
		d.log.Error("failed to protect Nomad from symbolic links in allocation directories", "error", err)
	}
}
