package keeper

import (
	"context"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// throttlePollInterval is how often a keeper checks why its GPUs' clocks are throttled.
const throttlePollInterval = 5 * time.Second

// watchThrottling opens NVML, and reports to gangd why busy GPUs are throttled. Opening NVML is slow, and overlaps
// with the admission. If a GPU hangs, NVML hangs too, and so does this function.
func (k *keeper) watchThrottling(ctx context.Context) {
	known := throttleState{}
	tick := time.NewTicker(throttlePollInterval)
	defer tick.Stop()
	for {
		gpus, err := k.nvml()
		if err == nil && k.admit().GetState() == linkpb.LaneState_LANE_STATE_BUSY {
			for _, changed := range known.poll(gpus.Throttle, k.cfg.GPUs) {
				k.queue.Put(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Clocks{Clocks: changed}})
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// throttleState holds the throttle reasons that were last reported to gangd, by GPU UUID.
type throttleState map[string][]string

// poll queries the GPUs, and returns those whose throttle reasons have changed. If a query fails, that GPU keeps its
// previous reasons.
func (c throttleState) poll(throttle func(uuid string) ([]string, error), gpus []lane.GPU) []*linkpb.Clocks {
	var changed []*linkpb.Clocks
	for _, g := range gpus {
		reasons, err := throttle(g.UUID)
		if err == nil && !slices.Equal(reasons, c[g.UUID]) {
			c[g.UUID] = reasons
			changed = append(changed, &linkpb.Clocks{GpuUuid: g.UUID, Reasons: reasons})
		}
	}
	return changed
}
