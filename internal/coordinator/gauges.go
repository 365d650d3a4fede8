package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Gauges is the state that the metrics export. It shares nothing with the core.
type Gauges struct {
	Workloads map[Workload]*WorkloadGauges
	Shares    gang.Shares
	Nodes     map[cluster.NodeState]int
	GPUs      map[string]*GPUStates // by model
	// Unhealthy counts nodes by the check that they fail.
	Unhealthy map[cluster.HealthCheck]int
	// BlobUnwritable counts the nodes whose last write to the blob store failed, unhealthy or not.
	BlobUnwritable int
	// Copies counts model versions on nodes. RemainingBytes is what their downloads lack.
	Copies         map[weights.State]int
	RemainingBytes int64
	// NodeTelemetry is keyed by node name.
	NodeTelemetry map[string]*gang.Telemetry
	Gangs         []GangGauges
	// Parking is nil if no lane can switch models.
	Parking *gang.ParkingSummary
}

// WorkloadGauges is what a workload waits for and holds. Gangs that are held, or
// blocked by a dependency, do not count as queued.
type WorkloadGauges struct {
	QueuedGangs, QueuedGPUs   int
	Oldest                    time.Duration
	RunningGPUs, OverheadGPUs int
	Activity                  gang.GPUActivity
}

// Add merges another workload into w.
func (w *WorkloadGauges) Add(o WorkloadGauges) {
	w.QueuedGangs += o.QueuedGangs
	w.QueuedGPUs += o.QueuedGPUs
	w.Oldest = max(w.Oldest, o.Oldest)
	w.RunningGPUs += o.RunningGPUs
	w.OverheadGPUs += o.OverheadGPUs
	w.Activity = w.Activity.Plus(o.Activity)
}

// GPUStates counts each GPU once. Foreign GPUs belong to other Nomad jobs, and
// unavailable ones are on nodes that accept no gangs.
type GPUStates struct{ Free, Allocated, Foreign, Unhealthy, Quarantined, Unavailable int }

// Gauges visits every gang, lane and GPU.
func (v View) Gauges() Gauges {
	out := Gauges{
		Workloads: v.workloadGauges(), Shares: v.core.engine.Shares(v.core.now),
		Nodes: make(map[cluster.NodeState]int), GPUs: make(map[string]*GPUStates), Copies: make(map[weights.State]int),
		Unhealthy: make(map[cluster.HealthCheck]int), BlobUnwritable: len(v.core.health.store.Failures()), Parking: v.parkingSummary(),
	}
	for _, n := range v.Cluster().Nodes() {
		if out.Nodes[n.State]++; len(n.GPUs) > 0 {
			v.countGPUs(n, tallyOf(out.GPUs, n.Model))
		}
		if check := v.failedCheck(n); check != "" {
			out.Unhealthy[check]++
		}
	}
	v.addTelemetryGauges(&out)
	for _, host := range v.core.caches.byNode {
		for _, c := range host.Report.Copies {
			if out.Copies[c.State]++; c.State == weights.Downloading {
				out.RemainingBytes += max(0, c.Total-c.Bytes)
			}
		}
	}
	return out
}

func tallyOf[K comparable, V any](m map[K]*V, key K) *V {
	tally := m[key]
	if tally == nil {
		tally = new(V)
		m[key] = tally
	}
	return tally
}

func (v View) workloadGauges() map[Workload]*WorkloadGauges {
	c, out := v.core, make(map[Workload]*WorkloadGauges)
	for _, g := range c.gangs.all() {
		if g.rec.State == gang.Queued && !c.held(g) && !g.rec.Blocked && !g.spec.Warmup {
			tallyOf(out, g.workload()).Add(WorkloadGauges{QueuedGangs: 1, QueuedGPUs: g.rec.GPUs, Oldest: g.queuedFor(c.now)})
		}
	}
	for _, l := range c.lanes.all() {
		switch g := c.gangs.get(l.rec.Gang); {
		case g == nil || l.freed():
		case l.laneRun() == g.run() && g.rec.State == gang.Running && !g.restoring():
			tallyOf(out, g.workload()).RunningGPUs += len(l.rec.GPUs)
		default:
			tallyOf(out, g.workload()).OverheadGPUs += len(l.rec.GPUs)
		}
	}
	return out
}

func (v View) countGPUs(n *cluster.Node, states *GPUStates) {
	for _, g := range n.GPUs {
		bit := cluster.MaskOf([]int{g.Index})
		switch _, quarantined := v.core.quarantine.Reason(g.UUID); {
		case quarantined:
			states.Quarantined++
		case g.Job != "":
			states.Foreign++
		case !g.Healthy && n.State == cluster.NodeReady && !v.core.checks.checkable(g):
			states.Unhealthy++
		case n.Used().Has(bit):
			states.Allocated++
		case n.Free().Has(bit):
			states.Free++
		default:
			states.Unavailable++
		}
	}
}
