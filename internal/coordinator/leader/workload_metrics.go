package leader

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// delayBuckets span 125 ms to 36 hours.
var delayBuckets = prometheus.ExponentialBuckets(0.125, 2, 21)

// workloadMetrics exports the counters and histograms by tier and tenant.
type workloadMetrics struct {
	tenants                                                   *tenantLabels
	wait, firstStep                                           *prometheus.HistogramVec
	preemptions, finished, gpuTime, lostGPUTime, idleTimeouts *prometheus.CounterVec

	mu   sync.Mutex
	seen map[msg.Workload]bool // the label values whose series exist
}

func newWorkloadMetrics() *workloadMetrics {
	counter := func(name, help string, extraLabels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, append([]string{"tier", "tenant"}, extraLabels...))
	}
	histogram := func(name, help string) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: delayBuckets}, []string{"tier", "tenant"})
	}
	return &workloadMetrics{
		tenants: newTenantLabels(), seen: make(map[msg.Workload]bool),
		wait:         histogram("gangd_wait_seconds", "Time in the queue before each attempt."),
		firstStep:    histogram("gangd_first_step_seconds", "Time from a gang's acceptance, or from the end of its dependencies, to its first completed step. With protocol none, to its start."),
		preemptions:  counter("gangd_preemptions_total", "Attempts that gangd stopped and requeued, by cause, such as preempted, moved, resized, drained or spot.", "cause"),
		finished:     counter("gangd_gangs_finished_total", "Gangs that reached a terminal state.", "state"),
		gpuTime:      counter("gangd_tenant_gpu_seconds_total", "Allocated GPU time by use: overhead or running. It is sampled, so use gangd usage for billing.", "use"),
		lostGPUTime:  counter("gangd_tenant_lost_gpu_seconds_total", "Running GPU time that has to be repeated."),
		idleTimeouts: counter("gangd_idle_timeouts_total", "Gangs that reached half or all of their idle timeout, by action: warned or stopped.", "action"),
	}
}

func (m *workloadMetrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{m.wait, m.firstStep, m.preemptions, m.finished, m.gpuTime, m.lostGPUTime, m.idleTimeouts}
}

// labels returns a workload's label values. It starts new series at zero, because
// rate() misses the increment that creates a series.
func (m *workloadMetrics) labels(w msg.Workload) (tier, tenant string) {
	w.Tenant = m.tenants.labelFor(w.Tenant)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.seen[w] {
		m.seen[w] = true
		m.wait.WithLabelValues(w.Tier, w.Tenant)
		m.firstStep.WithLabelValues(w.Tier, w.Tenant)
		m.lostGPUTime.WithLabelValues(w.Tier, w.Tenant)
		m.idleTimeouts.WithLabelValues(w.Tier, w.Tenant, "warned")
		m.idleTimeouts.WithLabelValues(w.Tier, w.Tenant, "stopped")
		for _, cause := range []scheduler.Cause{scheduler.Preempted, scheduler.Resized, scheduler.Moved, scheduler.Drained, scheduler.Maintained, scheduler.Reserved, scheduler.Spot} {
			m.preemptions.WithLabelValues(w.Tier, w.Tenant, string(cause))
		}
		for _, state := range []gang.State{gang.Succeeded, gang.Failed, gang.Cancelled} {
			m.finished.WithLabelValues(w.Tier, w.Tenant, string(state))
		}
	}
	return w.Tier, w.Tenant
}

func (m *workloadMetrics) record(a msg.Measurement) {
	switch a := a.(type) {
	case msg.StartMeasured:
		m.wait.WithLabelValues(m.labels(a.Workload)).Observe(a.Waited.Seconds())
	case msg.FirstStepMeasured:
		m.firstStep.WithLabelValues(m.labels(a.Workload)).Observe(a.Took.Seconds())
	case msg.LossMeasured:
		m.lostGPUTime.WithLabelValues(m.labels(a.Workload)).Add(a.GPUSeconds)
	case msg.PreemptionMeasured:
		tier, tenant := m.labels(a.Workload)
		m.preemptions.WithLabelValues(tier, tenant, a.Cause).Inc()
	case msg.IdleMeasured:
		tier, tenant := m.labels(a.Workload)
		action := "warned"
		if a.Stopped {
			action = "stopped"
		}
		m.idleTimeouts.WithLabelValues(tier, tenant, action).Inc()
	case msg.EndMeasured:
		tier, tenant := m.labels(a.Workload)
		m.finished.WithLabelValues(tier, tenant, string(a.State)).Inc()
	}
}

// sample attributes the elapsed time to the GPUs that are allocated now. It returns the
// workloads by label values, with zeros for those that have become idle.
func (m *workloadMetrics) sample(all map[msg.Workload]*view.WorkloadGauges, elapsed time.Duration) map[msg.Workload]*view.WorkloadGauges {
	merged := make(map[msg.Workload]*view.WorkloadGauges)
	for w, gauges := range all {
		_, w.Tenant = m.labels(w)
		if merged[w] == nil {
			merged[w] = new(view.WorkloadGauges)
		}
		merged[w].Add(*gauges)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for w := range m.seen {
		if merged[w] == nil {
			merged[w] = new(view.WorkloadGauges)
		}
		m.gpuTime.WithLabelValues(w.Tier, w.Tenant, "running").Add(float64(merged[w].RunningGPUs) * elapsed.Seconds())
		m.gpuTime.WithLabelValues(w.Tier, w.Tenant, "overhead").Add(float64(merged[w].OverheadGPUs) * elapsed.Seconds())
	}
	return merged
}
