package leader

import (
	"fmt"
	"reflect"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Metrics holds the coordinator's Prometheus metrics.
type Metrics struct {
	steps       prometheus.Histogram
	inputs      *prometheus.CounterVec
	commits     prometheus.Histogram
	batches     prometheus.Counter
	faults      prometheus.Counter
	gangs       *prometheus.GaugeVec
	gpus        *prometheus.GaugeVec
	lanes       prometheus.Gauge
	fullQueues  *prometheus.CounterVec
	brokenPlans prometheus.Counter
	cutSearches prometheus.Counter
	goodput     *goodputMetrics
	pools       poolMetrics

	forecasts prometheus.Histogram
	workloads *workloadMetrics
	downloads downloadMetrics
	warnings  warningMetrics
	switches  switchMetrics
	state     *stateMetrics
	waits     *waitMetrics

	// observedAt is when the gauges were last read. Only the loop uses it.
	observedAt time.Time
	// waitsDue defers the wait gauges to the next pass of the loop, so that one pass does not scan the queue twice.
	waitsDue bool
	// gangCount is the number of gangs when the gauges were last read.
	gangCount int
	// engineCounts holds the engine's counters for this term, as of the last time that the gauges were read.
	engineCounts scheduler.Counts
	// gpuModels holds the GPU models seen in this term. A model's gauges drop to 0 when its last node leaves.
	gpuModels map[string]bool
}

// NewMetrics returns unregistered metrics. Call Register to export them.
func NewMetrics() *Metrics {
	latency := prometheus.ExponentialBuckets(10e-6, 2, 18) // 10 us to 1.3 s
	workloads := newWorkloadMetrics()
	return &Metrics{
		workloads: workloads, downloads: newDownloadMetrics(), state: &stateMetrics{tenants: workloads.tenants},
		goodput:   newGoodputMetrics(),
		waits:     &waitMetrics{tenants: workloads.tenants},
		warnings:  newWarningMetrics(),
		switches:  newSwitchMetrics(),
		gpuModels: make(map[string]bool),
		steps: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "gangd_step_seconds", Help: "Time to process a batch of inputs and make scheduling decisions.", Buckets: latency}),
		forecasts: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "gangd_forecast_seconds", Help: "Time to compute the expected starts of the queue.", Buckets: latency}),
		inputs: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "gangd_inputs_total", Help: "Inputs processed by the leader, by type."}, []string{"input"}),
		commits: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "gangd_commit_seconds", Help: "Time to commit a group of batches to Consul.", Buckets: latency}),
		batches: prometheus.NewCounter(prometheus.CounterOpts{Name: "gangd_batches_total", Help: "Batches committed to Consul."}),
		faults:  prometheus.NewCounter(prometheus.CounterOpts{Name: "gangd_faults_total", Help: "Internal errors and corrupt records. See the log for details."}),
		gangs:   prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "gangd_gangs", Help: "Gangs by state, excluding archived gangs."}, []string{"state"}),
		gpus:    prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "gangd_gpus", Help: "GPUs by model and kind (total, usable or free)."}, []string{"model", "kind"}),
		fullQueues: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "gangd_queue_full_total", Help: "Times an internal queue was full. The inputs, effects and calls queues block; requests, followers and gangs reject; samples drops."}, []string{"queue"}),
		brokenPlans: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "gangd_broken_plans_total", Help: "Preemptions whose freed GPUs were lost before the preempting gang started."}),
		cutSearches: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "gangd_cut_searches_total", Help: "Scheduler searches (for victims, elastic sizes or a fixed point) that stopped at their limit."}),
		lanes: prometheus.NewGauge(prometheus.GaugeOpts{Name: "gangd_lanes", Help: "Lanes tracked by the leader, including closed lanes awaiting cleanup."}),
	}
}

// Register adds the metrics to a registry.
func (m *Metrics) Register(r prometheus.Registerer) error {
	parts := append(m.goodput.collectors(), m.workloads.collectors()...)
	parts = append(parts, &m.pools, m.state, m.waits, m.downloads.bytes, m.downloads.failures, m.warnings)
	parts = append(parts, m.switches.collectors()...)
	for _, c := range append(parts, m.steps, m.forecasts, m.inputs, m.commits, m.batches, m.faults, m.gangs, m.gpus, m.lanes, m.fullQueues, m.brokenPlans, m.cutSearches) {
		if err := r.Register(c); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
	}
	return nil
}

func (m *Metrics) recordStep(inputs []msg.Input, took time.Duration) {
	m.steps.Observe(took.Seconds())
	for _, in := range inputs {
		m.inputs.WithLabelValues(reflect.TypeOf(in).Name()).Inc()
	}
}

func (m *Metrics) recordCommit(batches int, took time.Duration) {
	m.batches.Add(float64(batches))
	m.commits.Observe(took.Seconds())
}

func (m *Metrics) countFull(queue string) { m.fullQueues.WithLabelValues(queue).Inc() }

func (m *Metrics) record(a msg.Measurement) {
	m.workloads.record(a)
	switch a := a.(type) {
	case msg.StartMeasured:
		m.goodput.recordStart(a)
	case msg.DownloadMeasured:
		m.downloads.record(a)
	case msg.WarningMeasured:
		m.warnings.record(a)
	case msg.SwitchMeasured:
		m.switches.record(a)
	case msg.PreloadMeasured:
		m.switches.preloads.Inc()
	}
}

func (m *Metrics) sample(g view.Gauges, elapsed time.Duration) {
	g.Workloads = m.workloads.sample(g.Workloads, elapsed)
	m.state.latest.Store(&g)
}

// observeEvery is how often the gauges are read from the core, which visits all gangs.
const observeEvery = time.Second

// The interval between two reads is at least observePerGang for each gang, and observePerNode for each node. That
// limits the gauges' share of the loop's time with a long queue or a large cluster.
const observePerGang, observePerNode = 100 * time.Microsecond, 2 * time.Millisecond

// observe reads the gauges from the core. It runs on the loop's goroutine.
func (m *Metrics) observe(v coordinator.View) {
	if m.waitsDue {
		m.waitsDue = false
		m.waits.sample(v.Waits(), v.Now())
	}
	if v.Now().Sub(m.observedAt) < max(observeEvery, time.Duration(m.gangCount)*observePerGang, time.Duration(len(v.Cluster().Nodes()))*observePerNode) {
		return
	}
	if v.Deciding() && !m.observedAt.IsZero() { // nodes are unknown while a new leader reconciles
		m.sample(v.Gauges(), v.Now().Sub(m.observedAt))
	}
	m.waitsDue = true
	m.observedAt = v.Now()
	m.gangCount = 0
	states := v.GangsByState()
	for _, row := range gang.Transitions() {
		m.gangCount += states[row.From]
		m.gangs.WithLabelValues(string(row.From)).Set(float64(states[row.From]))
	}
	root := v.Cluster().Root()
	for _, model := range v.Cluster().Models() {
		m.gpuModels[model] = true
	}
	for model := range m.gpuModels {
		m.gpus.WithLabelValues(model, "total").Set(float64(root.GPUs(cluster.Total, model)))
		m.gpus.WithLabelValues(model, "usable").Set(float64(root.GPUs(cluster.Usable, model)))
		m.gpus.WithLabelValues(model, "free").Set(float64(root.GPUs(cluster.Free, model)))
	}
	m.lanes.Set(float64(v.LaneCount()))
	m.goodput.observe(v)
	m.pools.observe(v)
	counts := v.EngineCounts()
	m.brokenPlans.Add(float64(counts.BrokenPlans - m.engineCounts.BrokenPlans))
	m.cutSearches.Add(float64(counts.CutSearches - m.engineCounts.CutSearches))
	m.engineCounts = counts
}

// clearGauges clears the gauges when a term ends. Only the leader exports them, or they would be counted twice.
func (m *Metrics) clearGauges() {
	m.observedAt = time.Time{}
	m.engineCounts = scheduler.Counts{}
	m.goodput.clearGauges()
	m.pools.clear()
	m.waits.clearGauges()
	m.state.latest.Store(nil)
	m.gangs.Reset()
	m.gpus.Reset()
	clear(m.gpuModels)
	m.lanes.Set(0)
}
