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

// watchThrottling polls NVML, and reports to gangd why the GPUs of a busy lane are throttled. It must run in its own
// goroutine, because NVML hangs if a GPU hangs. Its first poll also opens NVML, so that this slow step runs
// concurrently with the lane's admission.
func (k *keeper) watchThrottling(ctx context.Context) {
	reported := throttleState{}
	tick := time.NewTicker(throttlePollInterval)
	defer tick.Stop()
	for {
		nvml, err := k.openNVML()
		if err == nil && k.admitMessage().GetState() == linkpb.LaneState_LANE_STATE_BUSY {
			for _, changed := range reported.poll(nvml.ThrottleReasons, k.cfg.GPUs) {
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
func (s throttleState) poll(queryReasons func(uuid string) ([]string, error), gpus []lane.GPU) []*linkpb.Clocks {
	var changed []*linkpb.Clocks
	for _, g := range gpus {
		reasons, err := queryReasons(g.UUID)
		if err == nil && !slices.Equal(reasons, s[g.UUID]) {
			s[g.UUID] = reasons
			changed = append(changed, &linkpb.Clocks{GpuUuid: g.UUID, Reasons: reasons})
		}
	}
	return changed
}
