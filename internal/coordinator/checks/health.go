// Package checks runs the health checks of nodes and the required checks of GPUs.
package checks

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodehealth"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	strikeReviewEvery = time.Second
	// maxNamedNodes bounds the nodes that one condition lists.
	maxNamedNodes = 20
)

// Health connects package nodehealth to the nodes and to the gangs that fail on them.
type Health struct {
	step   *step.Step
	engine *feed.Engine
	nodes  *nodes.Registry

	network  nodehealth.Network
	store    nodehealth.Store
	strikes  nodehealth.Strikes
	reviewed time.Time
	// excluded has a GPU of each node that the network probe or the strikes exclude, by node ID.
	excluded map[string]string
	// waiting are the failed attempts whose nodes are being probed.
	waiting map[gang.ID]*gangs.Gang
}

// NewHealth returns a Health that excludes no node.
func NewHealth(s *step.Step, engine *feed.Engine, registry *nodes.Registry) *Health {
	return &Health{step: s, engine: engine, nodes: registry, excluded: make(map[string]string), waiting: make(map[gang.ID]*gangs.Gang)}
}

func (h *Health) send(checks []nodehealth.Check) {
	for _, check := range checks {
		h.step.Act(msg.CheckNode(check))
	}
}

// DriverUp enables the blob store check of a host whose plugin supports it.
func (h *Health) DriverUp(in msg.DriverUp) {
	if in.Checks && len(in.UUIDs) > 0 {
		h.store.Connected(in.UUIDs[0])
	} else {
		h.DriverDown(in.UUIDs)
	}
}

// DriverDown ends a host's blob store check, and clears its verdict.
func (h *Health) DriverDown(uuids []string) {
	if len(uuids) > 0 {
		h.store.Disconnected(uuids[0])
		h.nodes.Exclude(uuids[0], cluster.CheckBlobStore, "")
	}
}

// SuspectStore checks a node on which a transfer has failed.
func (h *Health) SuspectStore(node string) {
	if n := h.engine.Cluster().Node(node); n != nil {
		for _, gpu := range n.GPUs {
			h.store.Suspect(gpu.UUID)
		}
	}
}

func (h *Health) probe(suspects []string) {
	if len(suspects) == 0 {
		return
	}
	var able []nodehealth.Node
	for _, n := range h.engine.Cluster().Nodes() {
		if len(n.GPUs) == 0 || n.State == cluster.NodeDown {
			continue
		}
		if address := h.nodes.ProbeAddress(n.GPUs[0].UUID); address != "" {
			able = append(able, nodehealth.Node{ID: n.ID, Name: n.Name, UUID: n.GPUs[0].UUID, Address: address, Domains: n.Domains})
		}
	}
	h.send(h.network.Probe(h.step.Now(), suspects, able))
	h.apply(suspects)
}

// apply tells the registry the current verdicts on some nodes.
func (h *Health) apply(ids []string) {
	for _, id := range ids {
		uuid, network, strikes := h.excluded[id], h.network.Problem(id), ""
		if n := h.engine.Cluster().Node(id); uuid == "" && n != nil && len(n.GPUs) > 0 {
			uuid = n.GPUs[0].UUID
		}
		for _, s := range h.strikes.Suspects() {
			if s.Node == id && s.SetAside {
				strikes = fmt.Sprintf("set aside for %d minutes: %s", nodehealth.SetAsideFor/time.Minute, s)
			}
		}
		h.exclude(uuid, cluster.CheckNetwork, network)
		h.exclude(uuid, cluster.CheckGangFailures, strikes)
		if h.excluded[id] = uuid; network == "" && strikes == "" {
			delete(h.excluded, id)
		}
	}
}

func (h *Health) exclude(uuid string, check cluster.HealthCheck, why string) {
	if !h.nodes.Exclude(uuid, check, step.Clip(why)) {
		return
	}
	if _, name, _ := h.nodes.Locate(uuid); why != "" {
		h.step.Note("node failed a health check and takes no new gangs", "node", name, "check", check, "why", why)
	} else {
		h.step.Note("node passes its health check again", "node", name, "check", check)
	}
}

// AttemptFailed probes the nodes of a gang whose ranks may have been unable to connect. The gang
// stays in the recovering state until the result is known.
func (h *Health) AttemptFailed(g *gangs.Gang) {
	if !g.Failure().MayBeNetwork() || len(nodesOf(g.Members())) < 2 {
		return
	}
	h.probe(nodesOf(g.Members()))
	if h.probing(g) {
		h.waiting[g.ID()] = g
	}
}

func (h *Health) probing(g *gangs.Gang) bool {
	return slices.ContainsFunc(g.Members(), func(m gang.Member) bool { return h.network.Probing(m.Node) })
}

// Holds reports whether a recovering gang is waiting for a network probe.
func (h *Health) Holds(g *gangs.Gang) bool { return h.waiting[g.ID()] != nil }

// Started records the start of an attempt.
func (h *Health) Started(g *gangs.Gang) {
	if !g.Spec().Warmup {
		h.strikes.Started(g.Tenant())
	}
}

// AttemptOver records the outcome of an attempt whose cause is final.
func (h *Health) AttemptOver(g *gangs.Gang) {
	workload := nodehealth.Workload{Tenant: g.Tenant(), Template: g.Template()}
	switch {
	case g.State() == gang.Finishing:
		h.strikes.Succeeded(h.step.Now(), g.ID(), workload, nodesOf(g.Members()))
	case g.Failure().MayBeNetwork():
		// All members count: the first to report an error is often a victim.
		h.strikes.Failed(h.step.Now(), g.ID(), workload, nodesOf(g.Members()))
	}
}

func nodesOf(p gang.Placement) []string {
	ids := make([]string, len(p))
	for i, m := range p {
		ids[i] = m.Node
	}
	return slices.Compact(ids) // members that share a node are adjacent
}

func (h *Health) reviewStrikes() {
	if h.step.Now().Sub(h.reviewed).Abs() < strikeReviewEvery {
		return
	}
	h.reviewed = h.step.Now()
	before := h.strikes.Suspects()
	var changed []string
	for _, s := range h.strikes.Review(h.step.Now(), len(h.engine.Cluster().Nodes())) {
		if s.SetAside && !slices.Contains(before, s) {
			changed = append(changed, s.Node)
		}
	}
	h.probe(changed)
	h.apply(step.SortedKeys(h.excluded))
}

// CheckNodes sends the checks that are due. It releases each gang whose probes have ended, with the
// reason if an isolated node caused its failure.
func (h *Health) CheckNodes(release func(g *gangs.Gang, isolated string)) {
	h.send(h.store.Due(h.step.Now()))
	h.reviewStrikes()
	h.probe(h.network.Due(h.step.Now()))
	h.apply(h.network.Conclude(h.step.Now(), len(h.engine.Cluster().Nodes())))
	for _, id := range step.SortedKeys(h.waiting) {
		g := h.waiting[id]
		if g.State() == gang.Recovering && h.probing(g) {
			continue
		}
		if delete(h.waiting, id); g.State() != gang.Recovering {
			continue
		}
		h.step.Reserve()
		at := slices.IndexFunc(g.Members(), func(m gang.Member) bool { return h.network.Problem(m.Node) != "" })
		why := ""
		if at >= 0 && g.Failure().MayBeNetwork() && g.Failures() > 0 {
			node := g.Members()[at].Node
			why = fmt.Sprintf("node %s: %s; %s", h.nodes.Name(node), h.network.Problem(node), g.Why())
		}
		release(g, why)
	}
}

// NodeChecked records the result of a network probe or a blob store check.
func (h *Health) NodeChecked(in msg.NodeChecked) {
	switch {
	case len(in.Reached) > 0:
		h.network.Answer(in.ID, in.UUIDs, in.Reached) // judged at the next tick: a wide gang causes thousands
	case len(in.UUIDs) > 0:
		problem := h.store.Answer(h.step.Now(), in.UUIDs[0], in.ID, in.BlobError)
		if problem != "" {
			problem = "cannot use the blob store: " + problem
		}
		h.exclude(in.UUIDs[0], cluster.CheckBlobStore, problem)
	}
}

// FailedCheck returns the check that makes a node unhealthy, or "".
func (h *Health) FailedCheck(n *cluster.Node) cluster.HealthCheck {
	if n.State != cluster.NodeUnhealthy || len(n.GPUs) == 0 {
		return ""
	}
	return h.nodes.FailedCheck(n.GPUs[0].UUID)
}

// Conditions reports the problems that make no node unhealthy.
func (h *Health) Conditions() (out []gang.Condition) {
	for _, s := range h.strikes.Suspects() {
		if !s.SetAside {
			out = append(out, gang.Condition{Where: h.nodes.Name(s.Node), Problem: s.String(),
				Remedy: "read the logs of the failed attempts; to take the node out of service, run `nomad node eligibility -disable`"})
		}
	}
	failures := slices.DeleteFunc(h.store.Failures(), func(f nodehealth.StoreFailure) bool { return f.Excluded })
	if len(failures) > 0 {
		out = append(out, gang.Condition{Where: "blob", Problem: fmt.Sprintf("%s cannot use the blob store: %s", h.nameHosts(failures), failures[0].Err),
			Remedy: "restore the store, or the nodes' access to it: a file:// store must be one file system, mounted at the same path on all nodes and agents; " +
				"the nodes stay in service while no other node can use it either"})
	}
	return out
}

func (h *Health) nameHosts(failures []nodehealth.StoreFailure) string {
	names := make([]string, len(failures))
	for i, f := range failures {
		_, name, _ := h.nodes.Locate(f.UUID)
		names[i] = cmp.Or(name, "the host of "+f.UUID)
	}
	slices.Sort(names)
	if more := len(names) - maxNamedNodes; more > 0 {
		return fmt.Sprintf("%s and %d more nodes", strings.Join(names[:maxNamedNodes], ", "), more)
	}
	return strings.Join(names, ", ")
}

// StoreFailures counts the nodes whose last write to the blob store failed.
func (h *Health) StoreFailures() int { return len(h.store.Failures()) }
