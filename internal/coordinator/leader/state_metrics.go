package leader

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/health"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

var (
	queuedGangsDesc   = gaugeDesc("gangd_queued_gangs", "Queued gangs, excluding those that wait for a person's release, a budget, a dependency or an array limit. gangd_waiting_gangs counts all.", "tier", "tenant")
	queuedGPUsDesc    = gaugeDesc("gangd_queued_gpus", "GPUs that the queued gangs request.", "tier", "tenant")
	oldestDesc        = gaugeDesc("gangd_queue_oldest_seconds", "Longest current wait of a queued gang.", "tier", "tenant")
	allocatedDesc     = gaugeDesc("gangd_allocated_gpus", "GPUs that gangs hold.", "tier", "tenant")
	entitledDesc      = gaugeDesc("gangd_entitled_gpus", "Fair share of the GPUs at the current demand.", "tenant")
	orgAllocatedDesc  = gaugeDesc("gangd_organization_allocated_gpus", "GPUs that an organization's gangs hold.", "organization")
	orgQueuedDesc     = gaugeDesc("gangd_organization_queued_gpus", "GPUs that an organization's queued gangs request.", "organization")
	orgEntitledDesc   = gaugeDesc("gangd_organization_entitled_gpus", "An organization's fair share of the GPUs at the current demand.", "organization")
	orgGuaranteedDesc = gaugeDesc("gangd_organization_guaranteed_gpus", "GPUs that are guaranteed to an organization.", "organization")
	targetWaitDesc    = gaugeDesc("gangd_tier_target_wait_seconds", "The tier's target_wait, or 0.", "tier")
	nodesDesc         = gaugeDesc("gangd_nodes", "Nodes by state.", "state")
	unhealthyDesc     = gaugeDesc("gangd_unhealthy_nodes", "Unhealthy nodes by the check that they fail.", "check")
	unwritableDesc    = gaugeDesc("gangd_blob_unwritable_nodes", "Nodes whose last test write to the blob store failed, whether or not they are excluded for it.")
	hungMountDesc     = gaugeDesc("gangd_hung_mount_nodes", "Nodes on which a network mount does not respond.")
	breakerOpenDesc   = gaugeDesc("gangd_health_breaker_open", "1 while the circuit breaker keeps gangd from taking more GPUs out of service for suspected faults.")
	breakerGPUsDesc   = gaugeDesc("gangd_health_breaker_gpus", "GPUs that are out of service for suspected faults, such as wrong results or failed probes.")
	breakerLimitDesc  = gaugeDesc("gangd_health_breaker_limit_gpus", "The value of gangd_health_breaker_gpus at which gangd removes no more.")
	gpuStatesDesc     = gaugeDesc("gangd_gpu_states", "GPUs by model and state: free, allocated, unhealthy, quarantined, foreign (held by another Nomad job) or unavailable (its node accepts no gangs).", "model", "state")
	copiesDesc        = gaugeDesc("gangd_weights_copies", "Model versions and images on nodes, by state: downloading, ready or failed.", "state")
	remainingDesc     = gaugeDesc("gangd_weights_remaining_bytes", "Bytes left in the downloads under way.")
)

func gaugeDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

// stateMetrics exports the leader's last sample. A scrape is therefore consistent, and
// never waits for the loop.
type stateMetrics struct {
	tenants *tenantLabels
	latest  atomic.Pointer[view.Gauges] // nil on followers
}

// Describe implements prometheus.Collector.
func (m *stateMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		queuedGangsDesc, queuedGPUsDesc, oldestDesc, allocatedDesc, entitledDesc, targetWaitDesc, nodesDesc, gpuStatesDesc, copiesDesc, remainingDesc,
		unhealthyDesc, unwritableDesc, hungMountDesc, orgAllocatedDesc, orgQueuedDesc, orgEntitledDesc, orgGuaranteedDesc,
		breakerOpenDesc, breakerGPUsDesc, breakerLimitDesc,
		parkedLanesDesc, parkingUsedDesc, parkingBudgetDesc,
	} {
		out <- d
	}
	describeTelemetry(out)
}

// Collect implements prometheus.Collector.
func (m *stateMetrics) Collect(out chan<- prometheus.Metric) {
	if g := m.latest.Load(); g != nil {
		m.collectQueue(out, g)
		collectFleet(out, g)
		collectBreaker(out, g.Breaker)
		collectParking(out, g.Parking)
		m.collectTelemetry(out, g)
	}
}

func sendGauge[T int | int64 | float64](out chan<- prometheus.Metric, d *prometheus.Desc, value T, labels ...string) {
	out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), labels...)
}

func (m *stateMetrics) collectQueue(out chan<- prometheus.Metric, g *view.Gauges) {
	entitled := make(map[string]float64)
	for w, load := range g.Workloads {
		sendGauge(out, queuedGangsDesc, load.QueuedGangs, w.Tier, w.Tenant)
		sendGauge(out, queuedGPUsDesc, load.QueuedGPUs, w.Tier, w.Tenant)
		sendGauge(out, oldestDesc, load.Oldest.Seconds(), w.Tier, w.Tenant)
		sendGauge(out, allocatedDesc, load.RunningGPUs+load.OverheadGPUs, w.Tier, w.Tenant)
		entitled[w.Tenant] = 0
	}
	for _, t := range g.Shares.Tenants {
		if t.Entitled > 0 { // an idle tenant does not use up a label value
			entitled[m.tenants.labelFor(t.Name)] += t.Entitled
		}
	}
	for tenant, gpus := range entitled {
		sendGauge(out, entitledDesc, gpus, tenant)
	}
	for _, o := range g.Shares.Organizations {
		sendGauge(out, orgAllocatedDesc, o.Running, o.Name)
		sendGauge(out, orgQueuedDesc, o.Wanted, o.Name)
		sendGauge(out, orgEntitledDesc, o.Entitled, o.Name)
		sendGauge(out, orgGuaranteedDesc, o.Guaranteed, o.Name)
	}
	for _, t := range g.Shares.Tiers {
		sendGauge(out, targetWaitDesc, (time.Duration(t.TargetMillis) * time.Millisecond).Seconds(), t.Name)
	}
}

func collectBreaker(out chan<- prometheus.Metric, b health.Breaker) {
	open := 0
	if b.Open {
		open = 1
	}
	sendGauge(out, breakerOpenDesc, open)
	sendGauge(out, breakerGPUsDesc, b.Removed)
	sendGauge(out, breakerLimitDesc, b.Limit)
}

func collectFleet(out chan<- prometheus.Metric, g *view.Gauges) {
	for state, n := range g.Nodes {
		sendGauge(out, nodesDesc, n, string(state))
	}
	for _, state := range []cluster.NodeState{client.NodeReady, client.NodeSilent, client.NodeUnhealthy, client.NodeUnknown, client.NodeDown} {
		if g.Nodes[state] == 0 { // alerts need these series to exist
			sendGauge(out, nodesDesc, 0, string(state))
		}
	}
	for _, check := range cluster.HealthChecks() {
		sendGauge(out, unhealthyDesc, g.Unhealthy[check], string(check))
	}
	sendGauge(out, unwritableDesc, g.BlobUnwritable)
	sendGauge(out, hungMountDesc, g.HungMountNodes)
	for model, s := range g.GPUs {
		for state, n := range map[string]int{
			"free": s.Free, "allocated": s.Allocated, "foreign": s.Foreign,
			"unhealthy": s.Unhealthy, "quarantined": s.Quarantined, "unavailable": s.Unavailable,
		} {
			sendGauge(out, gpuStatesDesc, n, model, state)
		}
	}
	for _, state := range []weights.State{weights.Downloading, weights.Ready, weights.Failed} {
		sendGauge(out, copiesDesc, g.Copies[state], string(state))
	}
	sendGauge(out, remainingDesc, g.RemainingBytes)
}
