package leader

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator"
)

var (
	poolNodes   = poolDesc("gangd_pool_nodes", "Nodes of a capacity pool by state: ready, pending, draining or unavailable.", "state")
	poolOverdue = poolDesc("gangd_pool_overdue_nodes", "Pending nodes that are past the pool's boot_timeout.")
	poolWanted  = poolDesc("gangd_pool_wanted_nodes", "Node count that the planner wants. Absent until the leader has a plan.")
	poolMax     = poolDesc("gangd_pool_max_nodes", "Configured maximum of a capacity pool.")
	poolCost    = poolDesc("gangd_pool_hourly_cost", "Hourly cost of a pool's nodes and outstanding orders.")
	poolBoot    = poolDesc("gangd_pool_boot_seconds", "Expected time from order to ready node, configured or learned.")
	costLimit   = prometheus.NewDesc("gangd_pools_max_hourly_cost", "Limit on the hourly cost of all pools. Absent if there is none.", nil, nil)
)

func poolDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, append([]string{"pool"}, labels...), nil)
}

// poolMetrics exports the gauges of one consistent capacity plan, or none if there is no plan.
type poolMetrics struct{ latest atomic.Pointer[client.Pools] }

func (m *poolMetrics) observe(v coordinator.View) {
	if pools, err := v.Pools(); err == nil {
		m.latest.Store(&pools)
	} else {
		m.clear()
	}
}

func (m *poolMetrics) clear() { m.latest.Store(nil) }

// Describe implements prometheus.Collector.
func (m *poolMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{poolNodes, poolOverdue, poolWanted, poolMax, poolCost, poolBoot, costLimit} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (m *poolMetrics) Collect(out chan<- prometheus.Metric) {
	all := m.latest.Load()
	if all == nil {
		return
	}
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	if all.MaxHourlyCost > 0 {
		gauge(costLimit, all.MaxHourlyCost)
	}
	for _, p := range all.Pools {
		gauge(poolNodes, float64(p.Ready), p.Name, "ready")
		gauge(poolNodes, float64(p.Pending), p.Name, "pending")
		gauge(poolNodes, float64(p.Draining), p.Name, "draining")
		gauge(poolNodes, float64(p.Unavailable), p.Name, "unavailable")
		gauge(poolOverdue, float64(p.Overdue), p.Name)
		gauge(poolWanted, float64(p.Wanted), p.Name)
		gauge(poolMax, float64(p.Max), p.Name)
		gauge(poolCost, p.HourlyCost, p.Name)
		gauge(poolBoot, float64(p.BootMillis)/1000, p.Name)
	}
}
