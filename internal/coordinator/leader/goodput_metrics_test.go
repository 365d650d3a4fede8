package leader

import (
	"maps"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator/view"
)

func TestModelGauges_DropStaleSeries(t *testing.T) {
	m := newGoodputMetrics()
	registry := prometheus.NewRegistry()
	registry.MustRegister(m.lanes, m.loads)
	m.setModels(map[string]view.ModelStats{"old": {Lanes: 1}})
	m.setModels(map[string]view.ModelStats{"new": {Lanes: 2, Load: time.Minute}})
	families, err := registry.Gather()
	got := make(map[string]float64)
	for _, family := range families {
		for _, series := range family.GetMetric() {
			got[family.GetName()+" "+series.GetLabel()[0].GetValue()] = series.GetGauge().GetValue()
		}
	}
	if want := map[string]float64{"gangd_warm_lanes new": 2, "gangd_model_load_seconds new": 60}; err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v (%v), want %v", got, err, want)
	}
}
