package keeper

import (
	"context"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

const (
	progressInterval = 5 * time.Second
	// maxMeasuredEntries bounds the cost of measuring the checkpoint directory.
	maxMeasuredEntries = 20_000
)

// watchCheckpointProgress lets the leader tell a slow save or restore from a stalled one.
func (r *ranks) watchCheckpointProgress(ctx context.Context) {
	ticker := time.NewTicker(progressInterval)
	defer ticker.Stop()
	var lastMoved, lastWritten int64
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		moved, written := r.uploads.moved.Load()+r.downloadedBytes.Load(), directoryBytes(filepath.Join(r.cfg.TaskDir, checkpointDir))
		if moved != lastMoved || written != lastWritten {
			r.post(machine.CheckpointProgressed{})
		}
		lastMoved, lastWritten = moved, written
	}
}

// directoryBytes sums the sizes of the regular files below dir, ignoring those that vanish.
func directoryBytes(dir string) (total int64) {
	entries := 0
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if entries++; entries > maxMeasuredEntries {
			return fs.SkipAll
		}
		if err != nil || !entry.Type().IsRegular() {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			total += info.Size()
		}
		return nil
	})
	return total
}
