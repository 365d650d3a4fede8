package task

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/diskpressure"
	"github.com/gangd/gangd/plugins/driver/lane"
)

const maxDiskMiB = 1 << 30

func (c nodeConfig) checkDisk() error {
	if c.AllocDir != "" && !filepath.IsAbs(c.AllocDir) {
		return fmt.Errorf("alloc_dir: %q is not an absolute path", c.AllocDir)
	}
	if mib := c.DiskMinFreeMiB; mib != nil && (*mib < 0 || *mib > maxDiskMiB) {
		return fmt.Errorf("disk_min_free_mib: %d is not between 0 and %d", *mib, maxDiskMiB)
	}
	return nil
}

func (c nodeConfig) volume(dir string) diskpressure.Volume {
	return diskpressure.Volume{Dir: dir, MinFreeMiB: c.DiskMinFreeMiB}
}

// watchDisk reports disk pressure in the node's hello, until ctx ends.
func (d *Driver) watchDisk(ctx context.Context, c nodeConfig, reclaim func()) {
	if c.AllocDir != "" {
		d.disk.Watch(c.AllocDir)
	}
	d.disk.Run(ctx, c.StateDir, c.DiskMinFreeMiB, reclaim, func() { mailbox.Notify(d.changed) })
}

// laneDisk describes the disk of a lane that is about to start.
func laneDisk(task plugin.TaskConfig, v diskpressure.Volume) lane.Disk {
	mib, _ := strconv.ParseUint(task.Env["NOMAD_META_"+taskconfig.MetaDiskMiB], 10, 32) // 0 if it is not set
	return lane.Disk{ReservedBytes: int64(mib) << 20, FreeAtStart: v.Free()}
}
