package leader

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/scheduler"
)

// sumByTenant sums a counter or gauge by its tenant label.
func sumByTenant(t *testing.T, m *Metrics, name string) map[string]float64 {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	if err := m.Register(registry); err != nil {
		t.Fatal(err)
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	sums := make(map[string]float64)
	for _, family := range families {
		for _, series := range family.GetMetric() {
			for _, label := range series.GetLabel() {
				if family.GetName() == name && label.GetName() == "tenant" {
					sums[label.GetValue()] += series.GetGauge().GetValue() + series.GetCounter().GetValue()
				}
			}
		}
	}
	return sums
}

func TestTenantLabels_AreBoundedAndLoseNothing(t *testing.T) {
	const tenants = 1000
	m := NewMetrics()
	all := make(map[msg.Workload]*view.WorkloadGauges)
	for i := range tenants {
		w := msg.Workload{Tier: "production", Tenant: fmt.Sprint("t", i)}
		if w.Tenant == "t999" {
			m.workloads.tenants.configure([]scheduler.Tenant{{Name: w.Tenant}})
		}
		m.record(msg.PreemptionMeasured{Workload: w, Cause: "spot"})
		all[w] = &view.WorkloadGauges{QueuedGangs: 1, RunningGPUs: 2}
	}
	m.sample(view.Gauges{Workloads: all}, time.Second/2)
	for _, name := range []string{"gangd_preemptions_total", "gangd_queued_gangs", "gangd_tenant_gpu_seconds_total"} {
		got := sumByTenant(t, m, name)
		if len(got) != maxUnconfiguredLabels+2 || got["t0"] != 1 || got["t999"] != 1 || got[otherTenants] != tenants-maxUnconfiguredLabels-1 {
			t.Errorf("%s: %v", name, got)
		}
	}

	m.sample(view.Gauges{}, time.Second)
	if depth, present := sumByTenant(t, m, "gangd_queued_gangs")["t0"]; depth != 0 || !present {
		t.Errorf("an emptied queue has depth %v (present: %t)", depth, present)
	}
	m.clearGauges()
	if len(sumByTenant(t, m, "gangd_queued_gangs")) > 0 {
		t.Error("a follower reports the queue")
	}
}

// Prometheus cannot see the increment that creates a series.
func TestPreemptions_SeriesExistBeforeTheFirstDrain(t *testing.T) {
	m := NewMetrics().workloads
	tier, tenant := m.labels(msg.Workload{Tier: "production", Tenant: "acme"})
	if !m.preemptions.DeleteLabelValues(tier, tenant, string(scheduler.Drained)) {
		t.Error("there is no series for drains")
	}
}
