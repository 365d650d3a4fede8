// Package checks gathers the evidence about nodes and GPUs on which package health bases its decisions.
//
// Probes finds nodes that send heartbeats but cannot run gangs. Such a node cannot reach other nodes or the blob
// store, or unrelated gangs keep failing on it. Each finding compares a node with other nodes, so that no node is
// blamed for a fault of the whole cluster, or of one job.
//
// Required runs the required checks of GPUs, and Disks attributes failures to disk pressure.
package checks

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/health"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	strikeReviewEvery = time.Second
	// maxNamedNodes limits the nodes that one condition lists.
	maxNamedNodes = 20
)

// Probes runs the checks of nodes, and reports the results to health.Judge. It stores nothing: a new leader gathers
// its own evidence.
type Probes struct {
	step   *step.Step
	engine *feed.Engine
	nodes  *nodes.Registry
	judge  *health.Judge

	network           Network
	store             Store
	strikes           Strikes
	strikesReviewedAt time.Time
	// waiting holds the failed attempts whose nodes are being probed.
	waiting map[gang.ID]*gangs.Gang
}

// NewProbes returns a Probes without evidence.
func NewProbes(s *step.Step, engine *feed.Engine, registry *nodes.Registry, judge *health.Judge) *Probes {
	return &Probes{step: s, engine: engine, nodes: registry, judge: judge, waiting: make(map[gang.ID]*gangs.Gang)}
}

func (p *Probes) send(checks []msg.CheckNode) {
	for _, check := range checks {
		p.step.AddAction(check)
	}
}

// HandleDriverUp enables the blob store check of a host.
func (p *Probes) HandleDriverUp(in msg.DriverUp) {
	if len(in.UUIDs) > 0 {
		p.store.AddHost(in.UUIDs[0])
	}
}

// HandleDriverDown ends a host's blob store check, and withdraws its finding.
func (p *Probes) HandleDriverDown(uuids []string) {
	if len(uuids) > 0 {
		p.store.RemoveHost(uuids[0])
		p.reportStore(uuids[0], "")
	}
}

// ScheduleStoreCheck schedules a blob store check of a node on which a transfer has failed.
func (p *Probes) ScheduleStoreCheck(node string) {
	if n := p.engine.Cluster().Node(node); n != nil {
		for _, gpu := range n.GPUs {
			p.store.CheckSoon(gpu.UUID)
		}
	}
}

func (p *Probes) probe(suspects []string) {
	if len(suspects) == 0 {
		return
	}
	var reachable []Peer
	for _, n := range p.engine.Cluster().Nodes() {
		if len(n.GPUs) == 0 || n.State == client.NodeDown {
			continue
		}
		if address := p.nodes.ProbeAddress(n.GPUs[0].UUID); address != "" {
			reachable = append(reachable, Peer{ID: n.ID, Name: n.Name, UUID: n.GPUs[0].UUID, Address: address, Domains: n.Domains})
		}
	}
	p.send(p.network.Probe(p.step.Now(), suspects, reachable))
	p.reportNetwork(suspects)
}

// report passes the outcome of a check to the judge. problem is empty if the node has passed.
func (p *Probes) report(node string, check cluster.HealthCheck, problem string) {
	if problem == "" {
		p.judge.HandleNodeCheckPass(node, check)
	} else {
		p.judge.HandleNodeCheckFailure(node, check, problem)
	}
}

func (p *Probes) reportNetwork(ids []string) {
	for _, id := range ids {
		p.report(id, cluster.CheckNetwork, p.network.Problem(id))
	}
}

// reportStore reports the outcome of a blob store check for the nodes with this GPU.
func (p *Probes) reportStore(uuid, problem string) {
	for _, id := range p.nodes.NodesWithGPU(uuid) {
		p.report(id, cluster.CheckBlobStore, problem)
	}
}

// HandleAttemptFailure probes the nodes of a gang whose ranks may have been unable to connect. The gang
// stays in the recovering state until the result is known.
func (p *Probes) HandleAttemptFailure(g *gangs.Gang) {
	if !g.Failure().MayBeNetwork() || len(nodesOf(g.Members())) < 2 {
		return
	}
	p.probe(nodesOf(g.Members()))
	if p.probing(g) {
		p.waiting[g.ID()] = g
	}
}

func (p *Probes) probing(g *gangs.Gang) bool {
	return slices.ContainsFunc(g.Members(), func(m gang.Member) bool { return p.network.Probing(m.Node) })
}

// DelaysRecovery reports whether a recovering gang is waiting for a network probe.
func (p *Probes) DelaysRecovery(g *gangs.Gang) bool { return p.waiting[g.ID()] != nil }

// RecordLaunch records the start of an attempt.
func (p *Probes) RecordLaunch(g *gangs.Gang) {
	if !g.Spec().Warmup {
		p.strikes.RecordTenant(g.Tenant())
	}
}

// RecordAttemptOutcome records the outcome of an attempt whose cause is final.
func (p *Probes) RecordAttemptOutcome(g *gangs.Gang) {
	workload := Workload{Tenant: g.Tenant(), Template: g.Template()}
	switch {
	case g.State() == gang.Finishing:
		p.strikes.RecordSuccess(p.step.Now(), g.ID(), workload, nodesOf(g.Members()))
	case g.Failure().MayBeNetwork():
		// The failure counts against all members, because the first to report an error is often only a victim.
		p.strikes.RecordFailure(p.step.Now(), g.ID(), workload, nodesOf(g.Members()))
	}
}

func nodesOf(p gang.Placement) []string {
	ids := make([]string, len(p))
	for i, m := range p {
		ids[i] = m.Node
	}
	return slices.Compact(ids) // members that share a node are adjacent
}

// gpuNodeCount counts the nodes that have GPUs and are not down.
func (p *Probes) gpuNodeCount() int {
	count := 0
	for _, n := range p.engine.Cluster().Nodes() {
		if len(n.GPUs) > 0 && n.State != client.NodeDown {
			count++
		}
	}
	return count
}

func (p *Probes) reviewStrikes() {
	if p.step.Now().Sub(p.strikesReviewedAt).Abs() < strikeReviewEvery {
		return
	}
	p.strikesReviewedAt = p.step.Now()
	before := p.strikes.Suspects()
	suspects := p.strikes.Review(p.step.Now(), p.gpuNodeCount())
	var changed []string
	for _, s := range suspects {
		if !s.SetAside {
			continue
		}
		p.judge.HandleNodeCheckFailure(s.Node, cluster.CheckGangFailures, fmt.Sprintf("set aside for %d minutes: %s", SetAsidePeriod/time.Minute, s))
		if !slices.Contains(before, s) {
			changed = append(changed, s.Node)
		}
	}
	p.probe(changed)
	for _, s := range before {
		if !slices.ContainsFunc(suspects, func(o Suspect) bool { return o.Node == s.Node && o.SetAside }) {
			p.judge.HandleNodeCheckPass(s.Node, cluster.CheckGangFailures)
		}
	}
}

// CheckNodes sends the checks that are due. It calls release for each gang whose probes have finished. The argument
// isolated is the reason if an isolated node caused the gang's failure, and otherwise empty.
func (p *Probes) CheckNodes(release func(g *gangs.Gang, isolated string)) {
	p.send(p.store.TakeDue(p.step.Now()))
	p.reviewStrikes()
	p.probe(p.network.Due(p.step.Now()))
	p.reportNetwork(p.network.Conclude(p.step.Now()))
	for _, id := range step.SortedKeys(p.waiting) {
		g := p.waiting[id]
		if g.State() == gang.Recovering && p.probing(g) {
			continue
		}
		delete(p.waiting, id)
		if g.State() != gang.Recovering {
			continue
		}
		p.step.Reserve()
		at := slices.IndexFunc(g.Members(), p.isIsolated)
		why := ""
		if at >= 0 && g.Failure().MayBeNetwork() && g.Failures() > 0 {
			node := g.Members()[at].Node
			why = fmt.Sprintf("node %s: %s; %s", p.nodes.Name(node), p.network.Problem(node), g.Why())
		}
		release(g, why)
	}
}

// isIsolated reports whether a member's node is cut off from its peers, and is out of service. A node that the
// circuit breaker keeps in service does not count. The gang must then spend a retry and avoid the node, or it could
// fail there forever.
func (p *Probes) isIsolated(m gang.Member) bool {
	excluded, _ := p.judge.Excluded(m.Node)
	return excluded != "" && p.network.Problem(m.Node) != ""
}

// RecordCheckResult records the result of a network probe or a blob store check.
func (p *Probes) RecordCheckResult(in msg.NodeChecked) {
	switch {
	case len(in.Reached) > 0:
		p.network.RecordResult(in.ID, in.UUIDs, in.Reached) // the probe is evaluated on the next tick, because a large gang causes thousands of responses
	case len(in.UUIDs) > 0:
		problem := p.store.RecordResult(p.step.Now(), in.UUIDs[0], in.ID, in.BlobError)
		if problem != "" {
			problem = "cannot use the blob store: " + problem
		}
		p.reportStore(in.UUIDs[0], problem)
	}
}

// Conditions reports the problems that do not make a node unhealthy.
func (p *Probes) Conditions() (out []ganginfo.Condition) {
	for _, s := range p.strikes.Suspects() {
		if !s.SetAside {
			out = append(out, ganginfo.Condition{Where: p.nodes.Name(s.Node), Problem: s.String(),
				Remedy: "read the logs of the failed attempts; to take the node out of service, run `nomad node eligibility -disable`"})
		}
	}
	failures := slices.DeleteFunc(p.store.Failures(), func(f StoreFailure) bool { return f.Excluded })
	if len(failures) > 0 {
		out = append(out, ganginfo.Condition{Where: "blob", Problem: fmt.Sprintf("%s cannot use the blob store: %s", p.nameHosts(failures), failures[0].Err),
			Remedy: "restore the store, or the nodes' access to it: a file:// store must be one file system, mounted at the same path on all nodes and agents; " +
				"the nodes stay in service while no other node can use it either"})
	}
	return out
}

func (p *Probes) nameHosts(failures []StoreFailure) string {
	names := make([]string, len(failures))
	for i, f := range failures {
		_, name, _ := p.nodes.Locate(f.UUID)
		names[i] = cmp.Or(name, "the host of "+f.UUID)
	}
	slices.Sort(names)
	if more := len(names) - maxNamedNodes; more > 0 {
		return fmt.Sprintf("%s and %d more nodes", strings.Join(names[:maxNamedNodes], ", "), more)
	}
	return strings.Join(names, ", ")
}

// StoreFailures counts the nodes whose last write to the blob store failed.
func (p *Probes) StoreFailures() int { return len(p.store.Failures()) }
