package keeper

import (
	"context"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/keeper/checkpoints"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// watchProgress reports activity, so that the leader can distinguish a slow save or restore from a stalled one, and a
// working program from a hung one.
func (k *keeper) watchProgress(ctx context.Context) {
	ticker := time.NewTicker(gang.ActivityInterval)
	defer ticker.Stop()
	for last, lastPrinted := (checkpoints.Progress{}), int64(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		progress, run := k.checkpoints.Progress()
		progress.Moved += k.downloads.Bytes()
		if progress.Moved != last.Moved || progress.Files != last.Files {
			k.post(machine.CheckpointProgressed{})
		}
		printed := k.output.activity.bytes.Load()
		if run != nil && (progress != last || printed != lastPrinted) {
			line := k.output.activity.latest()
			k.post(machine.Active{Attempt: machine.AttemptOf(run), Local: line.local, LastLine: line.text})
		}
		last = progress
		lastPrinted = printed
	}
}
