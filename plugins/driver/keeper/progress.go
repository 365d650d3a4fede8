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
		now, run := k.checkpoints.Progress()
		now.Moved += k.downloads.Bytes()
		if now.Moved != last.Moved || now.Files != last.Files {
			k.post(machine.CheckpointProgressed{})
		}
		printed := k.output.activity.bytes.Load()
		if run != nil && (now != last || printed != lastPrinted) {
			line := k.output.activity.latest()
			k.post(machine.Active{Attempt: machine.AttemptOf(run), Local: line.local, LastLine: line.text})
		}
		last = now
		lastPrinted = printed
	}
}
