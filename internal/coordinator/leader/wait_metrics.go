package leader

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/gang"
)

var (
	waitingDesc = gaugeDesc("gangd_waiting_gangs",
		"Gangs that wait for any reason. The reason is a wait code, or lost_writer, required_check, launching, preempting or recovering.",
		"tier", "tenant", "reason")
	startableDesc = gaugeDesc("gangd_startable_gangs",
		"Waiting gangs that fit on free, healthy GPUs, unless their owner, a quota, a dependency or a reservation is the cause.",
		"tier", "tenant", "reason")
	startableWaitDesc = gaugeDesc("gangd_startable_wait_seconds",
		"Longest time for which a gang has been startable without interruption. A failover resets it.",
		"tier", "tenant", "reason")
)

// waitGauges are the values of one set of labels.
type waitGauges struct {
	waiting, startable int
	longestWait        time.Duration
}

// waitMetrics exports the waiting gangs by reason, and measures how long gangs wait although GPUs are free.
type waitMetrics struct {
	tenants *tenantLabels
	// startableSince holds when each waiting gang became startable, that is, began to fit on free GPUs. The time is
	// kept when the gang's wait reason changes. Only the loop uses this field.
	startableSince map[gang.ID]time.Time
	// latest is nil on followers. A stored map is never modified.
	latest atomic.Pointer[map[view.WaitGroup]waitGauges]
}

// sample replaces the gauges. The gauges of groups that have become empty in this term drop to 0.
func (m *waitMetrics) sample(waits view.Waits, now time.Time) {
	gauges := make(map[view.WaitGroup]waitGauges)
	if previous := m.latest.Load(); previous != nil {
		for labels := range *previous {
			gauges[labels] = waitGauges{}
		}
	}
	for group, gauge := range m.timeStartable(waits, now) {
		group.Tenant = m.tenants.labelFor(group.Tenant)
		sum := gauges[group]
		sum.waiting += gauge.waiting
		sum.startable += gauge.startable
		sum.longestWait = max(sum.longestWait, gauge.longestWait)
		gauges[group] = sum
	}
	m.latest.Store(&gauges)
}

// timeStartable returns the gauges of each group, and drops the timers of gangs that are no longer startable.
func (m *waitMetrics) timeStartable(waits view.Waits, now time.Time) map[view.WaitGroup]*waitGauges {
	groups := make(map[view.WaitGroup]*waitGauges, len(waits.Groups))
	for group, gangs := range waits.Groups {
		groups[group] = &waitGauges{waiting: gangs}
	}
	startableSince := make(map[gang.ID]time.Time, len(waits.Startable))
	for _, g := range waits.Startable {
		since, known := m.startableSince[g.ID]
		if !known {
			since = now
		}
		startableSince[g.ID] = since
		gauge := groups[g.WaitGroup]
		gauge.startable++
		gauge.longestWait = max(gauge.longestWait, now.Sub(since))
	}
	m.startableSince = startableSince
	return groups
}

func (m *waitMetrics) clearGauges() {
	m.startableSince = nil
	m.latest.Store(nil)
}

// Describe implements prometheus.Collector.
func (m *waitMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- waitingDesc
	out <- startableDesc
	out <- startableWaitDesc
}

// Collect implements prometheus.Collector.
func (m *waitMetrics) Collect(out chan<- prometheus.Metric) {
	gauges := m.latest.Load()
	if gauges == nil {
		return
	}
	for group, gauge := range *gauges {
		labels := []string{group.Tier, group.Tenant, string(group.Reason)}
		sendGauge(out, waitingDesc, gauge.waiting, labels...)
		sendGauge(out, startableDesc, gauge.startable, labels...)
		sendGauge(out, startableWaitDesc, gauge.longestWait.Seconds(), labels...)
	}
}
