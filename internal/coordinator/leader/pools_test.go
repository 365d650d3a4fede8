package leader

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
)

func wantedSeries(t *testing.T, m *Metrics) (values []float64) {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(&m.pools)
	families, err := registry.Gather()
	if err != nil {
		t.Error(err)
	}
	for _, family := range families {
		if family.GetName() == "gangd_pool_wanted_nodes" {
			values = append(values, family.GetMetric()[0].GetGauge().GetValue())
		}
	}
	return values
}

func TestPoolCountsComeOnlyFromTheLockHolder(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		config := capacity.DefaultConfig()
		config.Pools = []capacity.Pool{{Name: "a", NodeClass: "a", GPUs: 8, GPU: "H100-80GB", Min: 2, Max: 4, Price: 1, Boot: time.Hour}}
		b.loop.SetPools(config)
		b.loop.Observe(coordinator.LaneJobsListed{})
		time.Sleep(time.Minute)
		if all, err := b.loop.Pools(ctx); err != nil || len(all.Pools) != 1 || all.Pools[0].Wanted != 2 {
			t.Errorf("from the leader: %+v, %v", all, err)
		}
		if series := wantedSeries(t, b.loop.cfg.Metrics); len(series) != 1 || series[0] != 2 {
			t.Errorf("metric of the leader: %v", series)
		}
		b.set(func() { b.fail = errors.New("deposed") })
		if all, err := b.loop.Pools(ctx); !errors.Is(err, gang.ErrNotLeading) {
			t.Errorf("from a deposed leader: %+v, %v", all, err)
		}
		time.Sleep(time.Millisecond)
		if series := wantedSeries(t, b.loop.cfg.Metrics); len(series) != 0 {
			t.Errorf("metric of a deposed leader: %v", series)
		}
	})
}
