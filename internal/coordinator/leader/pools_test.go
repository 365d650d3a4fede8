package leader

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
)

func gaugeValues(t *testing.T, c prometheus.Collector, name string) (values []float64) {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(c)
	families, err := registry.Gather()
	if err != nil {
		t.Error(err)
	}
	for _, family := range families {
		if family.GetName() == name {
			for _, series := range family.GetMetric() {
				values = append(values, series.GetGauge().GetValue())
			}
		}
	}
	return values
}

func TestPools_AreReportedOnlyByTheLockHolder(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		config := capacity.DefaultConfig()
		config.Pools = []capacity.Pool{{Name: "a", NodeClass: "a", GPUs: 8, GPU: "H100-80GB", Min: 2, Max: 4, Price: 1, Boot: time.Hour}}
		h.loop.Reconfigure(msg.Reconfigure{Rules: h.loop.coreConfig().Rules, Capacity: config, MaxQueue: 10, ReadyTimeout: time.Minute})
		h.loop.Observe(msg.LaneJobsListed{})
		time.Sleep(time.Minute)
		if all, err := h.loop.Pools(ctx); err != nil || len(all.Pools) != 1 || all.Pools[0].Wanted != 2 {
			t.Errorf("from the leader: %+v, %v", all, err)
		}
		if series := gaugeValues(t, &h.loop.cfg.Metrics.pools, "gangd_pool_wanted_nodes"); len(series) != 1 || series[0] != 2 {
			t.Errorf("metric of the leader: %v", series)
		}
		h.withLock(func() { h.commitErr = errors.New("deposed") })
		if all, err := h.loop.Pools(ctx); !errors.Is(err, gang.ErrNotLeading) {
			t.Errorf("from a deposed leader: %+v, %v", all, err)
		}
		time.Sleep(time.Millisecond)
		if series := gaugeValues(t, &h.loop.cfg.Metrics.pools, "gangd_pool_wanted_nodes"); len(series) != 0 {
			t.Errorf("metric of a deposed leader: %v", series)
		}
	})
}

func TestGPUGauges_DropWhenTheLastNodeLeaves(t *testing.T) {
	withLoop(t, func(t *testing.T, _ context.Context, h *harness) {
		time.Sleep(2 * observeEvery)
		h.loop.Observe(msg.NodesListed{})
		time.Sleep(2 * observeEvery)
		if series := gaugeValues(t, h.loop.cfg.Metrics.gpus, "gangd_gpus"); !slices.Equal(series, []float64{0, 0, 0}) {
			t.Errorf("free, total and usable GPUs: %v", series)
		}
	})
}
