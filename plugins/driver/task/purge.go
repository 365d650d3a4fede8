package task

import (
	"cmp"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// purgeWait bounds how long deleting a lane's files delays Nomad, which frees the GPUs only afterwards.
const purgeWait = 2 * time.Second

// purge revokes the user's access to the files of a lane without processes, and deletes them.
// Nomad's garbage collection removes what an interrupted purge leaves.
func (t *task) purge(log hclog.Logger) {
	if _, err := spool.Keep(t.allocDir, t.dir); err != nil { // a keeper that was killed has not done so
		log.Warn("failed to keep a closed lane's partial output", "dir", t.allocDir, "error", err)
	}
	_ = t.allocDir.Restrict(nil) // Nomad may have removed the directory
	if err := t.allocDir.ClearMountPoints(t.name); err != nil {
		log.Warn("failed to clear the paths that Nomad unmounts", "dir", t.allocDir, "error", err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := t.dir.RemoveSharedMemory(); err != nil {
			log.Warn("failed to free a closed lane's shared memory", "error", err)
		}
		if err := t.allocDir.Purge(t.name); err != nil {
			log.Warn("failed to delete a closed lane's files", "dir", t.allocDir, "error", err)
		}
	}()
	select {
	case <-done:
	case <-time.After(purgeWait):
	}
}

// rememberSpool lets uploads continue after a reboot. Nomad reveals its alloc_dir only with a task, and
// weights_dir is the driver's only persistent directory.
func (d *Driver) rememberSpool(alloc allocdir.Dir) {
	dir := d.node().WeightsDir
	if err := cmp.Or(cache.MakeDir(dir), spool.Remember(dir, alloc)); err != nil {
		d.log.Warn("failed to write to weights_dir; after a reboot, partial output will wait for the next lane", "error", err)
	}
}
