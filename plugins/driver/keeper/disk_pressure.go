package keeper

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/diskpressure"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// measurePressureTimeout limits the time spent measuring a full disk, because the report of the failure waits for it.
const measurePressureTimeout = 5 * time.Second

// reportDiskPressure checks the disk if one of the actions reports a failure. If the disk is full, it reports that to
// the leader first.
//
// It must be called before the actions are performed. They delete the run's files, so the driver plugin's next sample
// might find free space again.
func (k *keeper) reportDiskPressure(ctx context.Context, now time.Time, actions []machine.Action) {
	if k.cfg.AllocDir == "" || !slices.ContainsFunc(actions, reportsFailure) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, measurePressureTimeout)
	defer cancel()
	volume := diskpressure.Volume{Dir: filepath.Dir(string(k.cfg.AllocDir)), MinFreeMiB: k.cfg.Node.DiskMinFreeMiB}
	if p := volume.MeasurePressure(ctx, filepath.Dir(string(k.dir))); p != nil {
		k.relay.send(now, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_DiskPressure{DiskPressure: p}})
	}
}

func reportsFailure(a machine.Action) bool {
	r, _ := a.(machine.Report)
	return r.GetError() != nil || r.GetRankExit() != nil || r.GetPrefetched().GetError() != "" || r.GetClosed().GetRunnerFailed() ||
		r.GetEnded().GetOutcome() == linkpb.Outcome_OUTCOME_STORE_FAILED
}
