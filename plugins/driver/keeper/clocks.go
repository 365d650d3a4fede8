package keeper

import (
	"context"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// clocksEvery is how often a keeper looks what holds down the clocks of its GPUs.
const clocksEvery = 5 * time.Second

// watchClocks opens NVML, which takes its time, as admission does, and then tells gangd
// why GPUs that work are slow. NVML hangs with a GPU that does, and this with it.
func (k *keeper) watchClocks(ctx context.Context) {
	known := clocks{}
	tick := time.NewTicker(clocksEvery)
	defer tick.Stop()
	for {
		gpus, err := k.nvml()
		if err == nil && k.admit().GetState() == linkpb.LaneState_LANE_STATE_BUSY {
			for _, news := range known.look(gpus.Throttle, k.cfg.GPUs) {
				k.queue.Put(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Clocks{Clocks: news}})
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// clocks are what holds them down, by GPU, as gangd was told.
type clocks map[string][]string

// look returns what has changed. A GPU that cannot be asked is as it was.
func (c clocks) look(throttle func(uuid string) ([]string, error), of []lane.GPU) []*linkpb.Clocks {
	var news []*linkpb.Clocks
	for _, g := range of {
		reasons, err := throttle(g.UUID)
		if err == nil && !slices.Equal(reasons, c[g.UUID]) {
			c[g.UUID] = reasons
			news = append(news, &linkpb.Clocks{GpuUuid: g.UUID, Reasons: reasons})
		}
	}
	return news
}
