package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/nodehealth"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	strikeReviewEvery = time.Second
	// maxNamedNodes bounds the nodes that one condition lists.
	maxNamedNodes = 20
)

// CheckNode goes to a driver plugin, which may answer with NodeChecked.
type CheckNode nodehealth.Check

// NodeChecked is the answer of the host with these GPUs. Reached is empty for a check of the blob store.
type NodeChecked struct {
	UUIDs     []string
	ID        uint64
	Reached   []bool
	BlobError string
}

func (CheckNode) action()  {}
func (NodeChecked) input() {}

// healthChecks connects package nodehealth to the nodes and to the gangs that fail on them.
type healthChecks struct {
	*env
	nodes *nodes.Registry

	network  nodehealth.Network
	store    nodehealth.Store
	strikes  nodehealth.Strikes
	reviewed time.Time
	// excluded has a GPU of each node that the network probe or the strikes exclude, by node ID.
	excluded map[string]string
	// waiting are the failed attempts whose nodes are being probed.
	waiting map[gang.ID]*entry
}

func newHealthChecks(e *env, registry *nodes.Registry) *healthChecks {
	return &healthChecks{env: e, nodes: registry, excluded: make(map[string]string), waiting: make(map[gang.ID]*entry)}
}

func (h *healthChecks) send(checks []nodehealth.Check) {
	for _, check := range checks {
		h.act(CheckNode(check))
	}
}

func (h *healthChecks) driverUp(in DriverUp) {
	if in.Checks && len(in.UUIDs) > 0 {
		h.store.Connected(in.UUIDs[0])
	} else {
		h.driverDown(in.UUIDs)
	}
}

func (h *healthChecks) driverDown(uuids []string) {
	if len(uuids) > 0 {
		h.store.Disconnected(uuids[0])
		h.nodes.Exclude(uuids[0], cluster.CheckBlobStore, "")
	}
}

// suspectStore checks a node on which a transfer has failed.
func (h *healthChecks) suspectStore(node string) {
	if n := h.engine.Cluster().Node(node); n != nil {
		for _, gpu := range n.GPUs {
			h.store.Suspect(gpu.UUID)
		}
	}
}

func (h *healthChecks) probe(suspects []string) {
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
	h.send(h.network.Probe(h.now, suspects, able))
	h.apply(suspects)
}

// apply tells the registry the current verdicts on some nodes.
func (h *healthChecks) apply(ids []string) {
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

func (h *healthChecks) exclude(uuid string, check cluster.HealthCheck, why string) {
	if !h.nodes.Exclude(uuid, check, clip(why)) {
		return
	}
	if _, name, _ := h.nodes.Locate(uuid); why != "" {
		h.note("node failed a health check and takes no new gangs", "node", name, "check", check, "why", why)
	} else {
		h.note("node passes its health check again", "node", name, "check", check)
	}
}

// attemptFailed probes the nodes of a gang whose ranks may have been unable to connect. The gang
// stays in the recovering state until the result is known.
func (h *healthChecks) attemptFailed(g *entry) {
	if !g.failure.MayBeNetwork() || len(g.rec.Members) < 2 {
		return
	}
	h.probe(nodesOf(g.rec.Members))
	if h.probing(g) {
		h.waiting[g.rec.ID] = g
	}
}

func (h *healthChecks) probing(g *entry) bool {
	return slices.ContainsFunc(g.rec.Members, func(m gang.Member) bool { return h.network.Probing(m.Node) })
}

func (h *healthChecks) holds(g *entry) bool { return h.waiting[g.rec.ID] != nil }

func (h *healthChecks) started(g *entry) {
	if !g.spec.Warmup {
		h.strikes.Started(g.rec.Tenant)
	}
}

// attemptOver records the outcome of an attempt whose cause is final.
func (h *healthChecks) attemptOver(g *entry) {
	workload := nodehealth.Workload{Tenant: g.rec.Tenant, Template: g.rec.Template}
	switch {
	case g.rec.State == gang.Finishing:
		h.strikes.Succeeded(h.now, g.rec.ID, workload, nodesOf(g.rec.Members))
	case g.failure.MayBeNetwork():
		// All members count: the first to report an error is often a victim.
		h.strikes.Failed(h.now, g.rec.ID, workload, nodesOf(g.rec.Members))
	}
}

func nodesOf(p gang.Placement) []string {
	ids := make([]string, len(p))
	for i, m := range p {
		ids[i] = m.Node
	}
	return ids
}

func (h *healthChecks) reviewStrikes() {
	if h.now.Sub(h.reviewed).Abs() < strikeReviewEvery {
		return
	}
	h.reviewed = h.now
	before := h.strikes.Suspects()
	var changed []string
	for _, s := range h.strikes.Review(h.now, len(h.engine.Cluster().Nodes())) {
		if s.SetAside && !slices.Contains(before, s) {
			changed = append(changed, s.Node)
		}
	}
	h.probe(changed)
	h.apply(sortedIDs(h.excluded))
}

func (c *Core) checkNodes() {
	h := c.health
	h.send(h.store.Due(c.now))
	h.reviewStrikes()
	h.probe(h.network.Due(c.now))
	c.concludeProbes()
}

func (c *Core) nodeChecked(in NodeChecked) {
	switch h := c.health; {
	case len(in.Reached) > 0:
		h.network.Answer(in.ID, in.UUIDs, in.Reached) // judged at the next tick: a wide gang causes thousands
	case len(in.UUIDs) > 0:
		problem := h.store.Answer(c.now, in.UUIDs[0], in.ID, in.BlobError)
		if problem != "" {
			problem = "cannot use the blob store: " + problem
		}
		h.exclude(in.UUIDs[0], cluster.CheckBlobStore, problem)
	}
}

// concludeProbes releases the gangs that waited for probes, and refunds the retries that an
// isolated node has cost them.
func (c *Core) concludeProbes() {
	h := c.health
	h.apply(h.network.Conclude(c.now, len(c.engine.Cluster().Nodes())))
	for _, id := range sortedIDs(h.waiting) {
		g := h.waiting[id]
		if g.rec.State == gang.Recovering && h.probing(g) {
			continue
		}
		if delete(h.waiting, id); g.rec.State != gang.Recovering {
			continue
		}
		c.leaveRoom(usual)
		at := slices.IndexFunc(g.rec.Members, func(m gang.Member) bool { return h.network.Problem(m.Node) != "" })
		if at >= 0 && g.failure.MayBeNetwork() && g.rec.Failures > 0 {
			node := g.rec.Members[at].Node
			why := fmt.Sprintf("node %s: %s; %s", c.nodes.Name(node), h.network.Problem(node), g.rec.Why)
			c.acquit(g, nil, failure.NodeUnreachable, why)
		}
		c.settle(g)
	}
}

func (v View) failedCheck(n *cluster.Node) cluster.HealthCheck {
	if n.State != cluster.NodeUnhealthy || len(n.GPUs) == 0 {
		return ""
	}
	return v.core.nodes.FailedCheck(n.GPUs[0].UUID)
}

// conditions reports the problems that make no node unhealthy.
func (h *healthChecks) conditions() (out []gang.Condition) {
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

func (h *healthChecks) nameHosts(failures []nodehealth.StoreFailure) string {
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
