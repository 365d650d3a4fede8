package leader

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator/msg"
)

// switchMetrics exports model switches and background loads.
type switchMetrics struct {
	switches, failures *prometheus.CounterVec
	wakes              prometheus.Histogram
	preloads           prometheus.Counter
}

func newSwitchMetrics() switchMetrics {
	m := switchMetrics{
		switches: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "gangd_model_switches_total", Help: "Model switches that lanes completed, by source: parked or disk."}, []string{"source"}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "gangd_model_switch_failures_total", Help: "Model switches that failed or timed out, by source: parked or disk."}, []string{"source"}),
		wakes: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "gangd_model_wake_seconds", Help: "Time to switch to a model that was parked in host RAM.", Buckets: prometheus.ExponentialBuckets(0.125, 2, 10)}),
		preloads: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "gangd_model_preloads_total", Help: "Background loads into host RAM that lanes were ordered to start."}),
	}
	for _, source := range []string{msg.SourceParked, msg.SourceDisk} {
		m.switches.WithLabelValues(source)
		m.failures.WithLabelValues(source)
	}
	return m
}

func (m switchMetrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{m.switches, m.failures, m.wakes, m.preloads}
}

func (m switchMetrics) record(a msg.SwitchMeasured) {
	if a.Failed {
		m.failures.WithLabelValues(a.Source).Inc()
		return
	}
	m.switches.WithLabelValues(a.Source).Inc()
	if a.Source == msg.SourceParked {
		m.wakes.Observe(a.Took.Seconds())
	}
}
