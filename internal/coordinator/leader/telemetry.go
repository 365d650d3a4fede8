package leader

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
)

// maxSamples limits the reports that wait for the next tick. It holds 20 s of reports from 2,000 nodes.
const maxSamples = 4096

// observeSamples queues samples for the next tick, so that they cause no extra step. It never blocks, because
// heartbeats share the caller's stream.
func (t *term) observeSamples(in msg.GPUsSampled) {
	select {
	case t.samples <- in:
	default:
		t.countFull("samples")
	}
}

// tickInputs returns the queued samples, followed by a Tick.
func (t *term) tickInputs() []msg.Input {
	inputs := make([]msg.Input, 0, len(t.samples)+1)
	for range cap(inputs) - 1 {
		inputs = append(inputs, <-t.samples)
	}
	return append(inputs, msg.Tick{})
}

var (
	nodeTelemetry = newTelemetryDescs("node", "a node", "node")
	gangTelemetry = newTelemetryDescs("gang", "a gang, for the 100 largest that were placed at least 5 minutes ago", "gang", "tier", "tenant")

	measuredGPUsDesc = gaugeDesc("gangd_measured_gpus", "Allocated GPUs whose utilization is known.", "tier", "tenant")
	busyGPUsDesc     = gaugeDesc("gangd_busy_gpus", "Sum of the utilization of allocated GPUs, in GPUs. Divide by gangd_measured_gpus for the mean.", "tier", "tenant")
	idleGPUsDesc     = gaugeDesc("gangd_idle_allocated_gpus", "GPUs of running gangs that have been idle for 30 s.", "tier", "tenant")
)

type telemetryDescs struct{ utilization, memory, temperature, power *prometheus.Desc }

func newTelemetryDescs(kind, subject string, labels ...string) telemetryDescs {
	desc := func(name, help string) *prometheus.Desc {
		return gaugeDesc("gangd_"+kind+"_gpu_"+name, help+" of "+subject+".", labels...)
	}
	return telemetryDescs{
		desc("utilization_ratio", "Mean GPU utilization"), desc("memory_used_bytes", "Total GPU memory use"),
		desc("temperature_celsius", "Highest GPU temperature"), desc("power_watts", "Total GPU power draw"),
	}
}

// send exports the telemetry values that are known.
func (d telemetryDescs) send(out chan<- prometheus.Metric, t *client.Telemetry, labels ...string) {
	if t.Percent != nil {
		sendGauge(out, d.utilization, float64(*t.Percent)/100, labels...)
	}
	if t.MemoryMiB != nil {
		sendGauge(out, d.memory, int64(*t.MemoryMiB)<<20, labels...)
	}
	if t.Celsius != nil {
		sendGauge(out, d.temperature, *t.Celsius, labels...)
	}
	if t.Watts != nil {
		sendGauge(out, d.power, *t.Watts, labels...)
	}
}

func describeTelemetry(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		nodeTelemetry.utilization, nodeTelemetry.memory, nodeTelemetry.temperature, nodeTelemetry.power,
		gangTelemetry.utilization, gangTelemetry.memory, gangTelemetry.temperature, gangTelemetry.power,
		measuredGPUsDesc, busyGPUsDesc, idleGPUsDesc,
	} {
		out <- d
	}
}

func (m *stateMetrics) collectTelemetry(out chan<- prometheus.Metric, g *view.Gauges) {
	for w, load := range g.Workloads {
		sendGauge(out, measuredGPUsDesc, load.Activity.Measured, w.Tier, w.Tenant)
		sendGauge(out, busyGPUsDesc, load.Activity.Busy, w.Tier, w.Tenant)
		sendGauge(out, idleGPUsDesc, load.Activity.Idle, w.Tier, w.Tenant)
	}
	for name, t := range g.NodeTelemetry {
		nodeTelemetry.send(out, t, name)
	}
	for _, gangGauges := range g.Gangs {
		gangTelemetry.send(out, gangGauges.Telemetry, string(gangGauges.ID), gangGauges.Tier, m.tenants.labelFor(gangGauges.Tenant))
	}
}
