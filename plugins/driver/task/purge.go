package task

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/plugins/driver/keeper/checkpoints"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// purgeWait limits how long deleting a lane's files delays Nomad, which frees the GPUs only afterwards.
const purgeWait = 2 * time.Second

// purging has a key for each allocdir.Dir that is being purged. `nomad alloc restart` does not wait for the purge.
var purging sync.Map

// purge revokes the user's access to the files of a lane without processes, and deletes them.
// Nomad's garbage collection removes what an interrupted purge leaves.
func (t *task) purge(log hclog.Logger) {
	keep := func() error {
		var checkpointErr error
		if config, err := t.dir.Config(); err == nil { // the config is missing if no keeper was started
			checkpointErr = checkpoints.Purge(config)
		}
		_, err := spool.KeepUnfinished(t.allocDir, t.dir, true) // a killed keeper has not kept its files, and its gang restarts
		return errors.Join(checkpointErr, err, spool.KeepAbandonedLogs(t.allocDir, t.dir))
	}
	if err := withMounts(t.allocDir, "", nil, keep); err != nil {
		log.Warn("failed to keep a closed lane's files", "dir", t.allocDir, "error", err)
	}
	_ = t.allocDir.Restrict(nil) // Nomad may have removed the directory
	done := make(chan struct{})
	purging.Store(t.allocDir, nil)
	go func() {
		defer close(done)
		defer purging.Delete(t.allocDir)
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
