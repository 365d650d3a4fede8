package leader

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/goodput"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
)

// goodputMetrics exports goodput and warm starts.
type goodputMetrics struct {
	starts      *prometheus.CounterVec
	gpuTime     *prometheus.CounterVec
	lostGPUTime prometheus.Counter
	ratio       *prometheus.GaugeVec // a vector without labels, so that followers can omit the series
	lanes       *prometheus.GaugeVec
	loads       *prometheus.GaugeVec

	counted goodput.Totals             // the totals already counted in this term; used only by the loop
	models  map[string]view.ModelStats // the values that were last exported, keyed by model
}

func newGoodputMetrics() *goodputMetrics {
	return &goodputMetrics{
		starts: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "gangd_starts_total", Help: "Attempts started. A warm one opened no lane and switched no model."}, []string{"tier", "warm"}),
		gpuTime: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "gangd_gpu_seconds_total", Help: "GPU time by use: idle, overhead (loading, restoring or stopping) or running."}, []string{"use"}),
		lostGPUTime: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "gangd_lost_gpu_seconds_total", Help: "Running GPU time that has to be repeated after a preemption or failure."}),
		ratio: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "gangd_goodput_ratio", Help: "GPU time that gangs spend running, less work that must be repeated, as a share of all usable GPU time, over the leader's last hour."}, nil),
		lanes: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "gangd_warm_lanes", Help: "Idle or busy lanes that have a model loaded."}, []string{"model"}),
		loads: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "gangd_model_load_seconds", Help: "Load time that the scheduler assumes for a model, configured or learned."}, []string{"model"}),
	}
}

func (m *goodputMetrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{m.starts, m.gpuTime, m.lostGPUTime, m.ratio, m.lanes, m.loads}
}

func (m *goodputMetrics) recordStart(a msg.StartMeasured) {
	m.starts.WithLabelValues(a.Tier, strconv.FormatBool(a.Warm)).Inc()
}

func (m *goodputMetrics) observe(v coordinator.View) {
	ratio, totals := v.Goodput()
	added := totals.Since(m.counted)
	m.counted = totals
	m.ratio.WithLabelValues().Set(ratio)
	m.gpuTime.WithLabelValues("idle").Add(added.Idle)
	m.gpuTime.WithLabelValues("overhead").Add(added.Overhead)
	m.gpuTime.WithLabelValues("running").Add(added.Running)
	m.lostGPUTime.Add(added.Lost)
	m.setModels(v.Models())
}

// setModels replaces the per-model gauges. It deletes stale series one by one, so that a concurrent scrape misses no
// current series.
func (m *goodputMetrics) setModels(models map[string]view.ModelStats) {
	for name := range m.models {
		if _, ok := models[name]; !ok {
			m.lanes.DeleteLabelValues(name)
			m.loads.DeleteLabelValues(name)
		}
	}
	for name, stats := range models {
		m.lanes.WithLabelValues(name).Set(float64(stats.Lanes))
		m.loads.WithLabelValues(name).Set(stats.Load.Seconds())
	}
	m.models = models
}

func (m *goodputMetrics) clearGauges() {
	m.counted = goodput.Totals{}
	m.ratio.Reset()
	m.setModels(nil)
}
