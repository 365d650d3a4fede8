package view

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/health"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/telemetry"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Gauges is the state that the metrics export. It shares nothing with the core.
type Gauges struct {
	Workloads map[msg.Workload]*WorkloadGauges
	Shares    client.Shares
	Nodes     map[cluster.NodeState]int
	GPUs      map[string]*GPUStates // keyed by GPU model
	// Unhealthy counts nodes by the check that they fail.
	Unhealthy map[cluster.HealthCheck]int
	// BlobUnwritable counts the nodes whose last write to the blob store failed, whether or not they are unhealthy.
	BlobUnwritable int
	HungMountNodes int
	Breaker        health.Breaker
	// Copies counts model versions on nodes. RemainingBytes is what remains to be downloaded.
	Copies         map[weights.State]int
	RemainingBytes int64
	// NodeTelemetry is keyed by node name.
	NodeTelemetry map[string]*client.Telemetry
	Gangs         []GangGauges
	// Parking is nil if no lane can switch models.
	Parking *client.ParkingSummary
}

// WorkloadGauges holds a workload's queued and allocated GPUs. Deferred gangs, such as those that a user has held, do
// not count as queued here, although Reader.Waits counts them.
type WorkloadGauges struct {
	QueuedGangs, QueuedGPUs   int
	Oldest                    time.Duration
	RunningGPUs, OverheadGPUs int
	Activity                  client.GPUActivity
}

// Add merges another workload into w.
func (w *WorkloadGauges) Add(o WorkloadGauges) {
	w.QueuedGangs += o.QueuedGangs
	w.QueuedGPUs += o.QueuedGPUs
	w.Oldest = max(w.Oldest, o.Oldest)
	w.RunningGPUs += o.RunningGPUs
	w.OverheadGPUs += o.OverheadGPUs
	w.Activity = telemetry.AddActivity(w.Activity, o.Activity)
}

// GPUStates counts each GPU once. Foreign GPUs belong to other Nomad jobs, and
// unavailable ones are on nodes that accept no gangs.
type GPUStates struct{ Free, Allocated, Foreign, Unhealthy, Quarantined, Unavailable int }

// Gauges returns the current gauges. It visits every gang, lane and GPU.
func (v *Reader) Gauges() Gauges {
	out := Gauges{
		Workloads: v.workloadGauges(), Shares: v.src.Engine.Shares(v.Now()),
		Nodes: make(map[cluster.NodeState]int), GPUs: make(map[string]*GPUStates),
		Unhealthy: make(map[cluster.HealthCheck]int), BlobUnwritable: v.src.Probes.StoreFailures(), Parking: v.parkingSummary(),
		Breaker: v.src.Health.Breaker(), HungMountNodes: v.src.Nodes.HungMountNodes(),
	}
	for _, n := range v.Cluster().Nodes() {
		out.Nodes[n.State]++
		if len(n.GPUs) > 0 {
			v.countGPUs(n, ensureEntry(out.GPUs, n.Model))
		}
		if check := v.src.Nodes.FailedCheck(n); check != "" {
			out.Unhealthy[check]++
		}
	}
	v.addTelemetryGauges(&out)
	out.Copies, out.RemainingBytes = v.src.Caches.Totals()
	return out
}

func ensureEntry[K comparable, V any](m map[K]*V, key K) *V {
	tally := m[key]
	if tally == nil {
		tally = new(V)
		m[key] = tally
	}
	return tally
}

func (v *Reader) workloadGauges() map[msg.Workload]*WorkloadGauges {
	out := make(map[msg.Workload]*WorkloadGauges)
	for _, g := range v.src.Gangs.All() {
		if g.State() == gang.Queued && !v.deferred(g) && !g.Spec().Warmup {
			ensureEntry(out, g.Workload()).Add(WorkloadGauges{QueuedGangs: 1, QueuedGPUs: g.GPUs(), Oldest: g.QueuedFor(v.Now())})
		}
	}
	for _, l := range v.src.Lanes.All() {
		switch g := v.src.Gangs.Get(l.Gang()); {
		case g == nil || l.Freed():
		case g.Working(l):
			ensureEntry(out, g.Workload()).RunningGPUs += len(l.GPUs())
		default:
			ensureEntry(out, g.Workload()).OverheadGPUs += len(l.GPUs())
		}
	}
	return out
}

func (v *Reader) countGPUs(n *cluster.Node, states *GPUStates) {
	for _, g := range n.GPUs {
		bit := cluster.MaskOf([]int{g.Index})
		switch _, quarantined := v.src.Health.Quarantined(g.UUID); {
		case quarantined:
			states.Quarantined++
		case g.Job != "" && n.State != client.NodeDown && n.State != client.NodeSilent: // on a dead node, Job may only be the leftover allocation of a purged lane
			states.Foreign++
		case !g.Healthy && n.State == client.NodeReady && !v.src.Checks.Checkable(g):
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

// Only the maxGangGauges largest gangs that were placed at least gangGaugesAfter ago get their own series. That
// limits both the number of series and their churn.
const (
	maxGangGauges   = 100
	gangGaugesAfter = 5 * time.Minute
)

// GangGauges is the telemetry of one gang.
type GangGauges struct {
	msg.Workload
	ID        gang.ID
	Telemetry *client.Telemetry
}

func (v *Reader) addTelemetryGauges(out *Gauges) {
	now := v.Now()
	out.NodeTelemetry = make(map[string]*client.Telemetry, len(v.Cluster().Nodes()))
	for _, n := range v.Cluster().Nodes() {
		if host := v.hostTelemetry(n); host != nil && host.Total != nil {
			out.NodeTelemetry[cmp.Or(n.Name, n.ID)] = host.Total
		}
	}
	var established []*gangs.Gang
	for g := range v.sampledGangs {
		ensureEntry(out.Workloads, g.Workload()).Add(WorkloadGauges{Activity: g.GPUActivity(now)})
		if now.Sub(time.UnixMilli(g.Times().Decided)) >= gangGaugesAfter {
			established = append(established, g)
		}
	}
	slices.SortFunc(established, func(a, b *gangs.Gang) int {
		return cmp.Or(cmp.Compare(b.Size(), a.Size()), cmp.Compare(a.Seq(), b.Seq()))
	})
	for _, g := range established[:min(len(established), maxGangGauges)] {
		if total := g.Telemetry(now); total != nil {
			out.Gangs = append(out.Gangs, GangGauges{g.Workload(), g.ID(), total})
		}
	}
}

// Shares returns each tenant's allocation and charged usage, and each tier's queue times.
func (v *Reader) Shares() client.Shares {
	s := v.src.Engine.Shares(v.Now())
	v.src.Stats.AddTo(&s)
	totals := v.src.Ledger.Totals()
	byOrganization := make(map[string]int64)
	for i, t := range s.Tenants {
		if total, ok := totals[t.Name]; ok {
			s.Tenants[i].GPUMillis = total
			delete(totals, t.Name)
			byOrganization[t.Organization] += total
		}
	}
	for i, o := range s.Organizations {
		s.Organizations[i].GPUMillis = byOrganization[o.Name]
	}
	for name, total := range totals { // the ledger keeps tenants that the engine has dropped
		s.Tenants = append(s.Tenants, client.TenantShare{Name: name, Weight: 1, GPUMillis: total})
	}
	slices.SortFunc(s.Tenants, func(a, b client.TenantShare) int { return cmp.Compare(a.Name, b.Name) })
	v.addActivity(&s)
	s.Parking = v.parkingSummary()
	oldest := make(map[string]int64)
	for _, g := range v.src.Gangs.All() {
		if _, known := oldest[g.Tier()]; !known && g.State() == gang.Queued && !v.deferred(g) {
			oldest[g.Tier()] = gang.Millis(v.Now()) - cmp.Or(g.Times().Queued, g.Accepted())
		}
	}
	for i, tier := range s.Tiers {
		s.Tiers[i].OldestMillis = max(0, oldest[tier.Name])
	}
	return s
}

// ModelStats holds a model's load time, and the number of its idle or busy lanes. Load is configured or learned, and
// is the longest among the templates of those lanes.
type ModelStats struct {
	Load  time.Duration
	Lanes int
}

// Models returns the models that are configured or have a warm lane.
func (v *Reader) Models() map[string]ModelStats {
	out := make(map[string]ModelStats)
	add := func(model, template string, lanes int) {
		out[model] = ModelStats{max(out[model].Load, v.src.Engine.Load(gang.LoadKey(model, template))), out[model].Lanes + lanes}
	}
	for _, m := range v.src.Rules.Models {
		add(m.Name, "", 0)
	}
	for _, l := range v.src.Lanes.All() {
		if l.Reuse() != gang.ReuseNever && (l.State() == gang.LaneIdle || l.State() == gang.LaneBusy) {
			add(l.Model(), l.Template(), 1)
		}
	}
	return out
}
