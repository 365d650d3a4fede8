package keeper

import (
	"context"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

const (
	progressInterval = 5 * time.Second
	// maxMeasuredEntries bounds the cost of measuring the checkpoint directory.
	maxMeasuredEntries = 20_000
)

// CheckpointProgressed is the event that checkpoint data was written, uploaded or downloaded.
type CheckpointProgressed struct{}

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
			r.post(CheckpointProgressed{})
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

func (m *Machine) checkpointProgressed() {
	run := m.prefetching
	if m.run != nil {
		run = m.run.order
	}
	if run != nil && m.ending == nil {
		report := &linkpb.CheckpointProgress{Gang: run.GetGang(), Attempt: run.GetAttempt()}
		m.do(Report{&linkpb.KeeperReport{Report: &linkpb.KeeperReport_CheckpointProgress{CheckpointProgress: report}}})
	}
}
