package leader

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator/msg"
)

func TestWarningMetrics_Classes(t *testing.T) {
	for class, label := range map[string]string{"model_changed": "model_changed", "corrupt": "corrupt", "custom": "other"} {
		m := newWarningMetrics()
		m.record(msg.WarningMeasured{Class: class})
		registry := prometheus.NewRegistry()
		registry.MustRegister(m)
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, series := range families[0].GetMetric() {
			if got, n := series.GetLabel()[0].GetValue(), series.GetCounter().GetValue(); (n == 1) != (got == label) {
				t.Errorf("%s counts %v times as %s", class, n, got)
			}
		}
	}
}
