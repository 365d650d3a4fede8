package coordinator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/staging"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// CacheReported is the state of the weights cache on the host with these GPUs.
type CacheReported struct {
	UUIDs  []string
	Report weights.Report
}

// PrefetchRequest is answered once the downloads have been started.
type PrefetchRequest struct {
	Prefetch weights.Prefetch
	Reply    int
}

// OrderDownloads goes to the driver plugin of the host with this GPU.
type OrderDownloads struct {
	UUID  string
	Order weights.Order
}

func (CacheReported) input()   {}
func (PrefetchRequest) input() {}
func (OrderDownloads) action() {}

// nodeCaches connects the Stager, which knows nodes by ID, to hosts, which are known by their
// GPUs and may report before Nomad lists them.
type nodeCaches struct {
	*staging.Stager
	env    *env
	byUUID map[string]*hostCache
	byNode map[string]*hostCache
}

// hostCache is the last report of a connected driver plugin.
type hostCache struct {
	CacheReported
	node string // empty unless the Stager has it
}

func newNodeCaches(e *env, gangs *gangTable) *nodeCaches {
	state := func(id gang.ID) gang.State {
		if g := gangs.get(id); g != nil {
			return g.rec.State
		}
		return gang.Cancelled
	}
	return &nodeCaches{
		Stager: staging.New(e.engine.Engine, e.cfg.Weights, state),
		env:    e, byUUID: make(map[string]*hostCache), byNode: make(map[string]*hostCache),
	}
}

func (n *nodeCaches) host(uuids []string) *hostCache {
	for _, u := range uuids {
		if h := n.byUUID[u]; h != nil {
			return h
		}
	}
	return nil
}

// copies lists what a node last reported of its cache.
func (n *nodeCaches) copies(node string) []weights.Copy {
	if h := n.byNode[node]; h != nil {
		return h.Report.Copies
	}
	return nil
}

// store keeps a report, and returns the one that it replaces.
func (n *nodeCaches) store(in CacheReported) (previous weights.Report) {
	h := n.host(in.UUIDs)
	if h == nil || !slices.Equal(h.UUIDs, in.UUIDs) {
		n.disconnect(in.UUIDs)
		h = new(hostCache)
		for _, u := range in.UUIDs {
			n.byUUID[u] = h
		}
	}
	previous, h.CacheReported = h.Report, in
	return previous
}

// bind passes a host's report to the Stager under a node ID, or withdraws it if that is empty.
func (n *nodeCaches) bind(h *hostCache, node string) {
	if h.node != node && n.byNode[h.node] == h {
		n.Tree().Remove(h.node)
		delete(n.byNode, h.node)
	}
	if h.node = node; node != "" {
		n.byNode[node] = h
		n.Report(n.env.now, node, h.Report)
	}
}

func (n *nodeCaches) disconnect(uuids []string) {
	if h := n.host(uuids); h != nil {
		n.bind(h, "")
		for _, u := range h.UUIDs {
			delete(n.byUUID, u)
		}
	}
}

// flush tells the engine which nodes have gained or lost a version.
func (n *nodeCaches) flush() {
	for _, ev := range n.Events() {
		if err := n.env.engine.tell(ev); err != nil {
			n.env.fault("report cached weights to scheduler: %w", err)
		}
	}
}

// nodeOfCache returns the live node that has a host's GPUs, or "".
func (c *Core) nodeOfCache(h *hostCache) string {
	if c.nodes.Silent(h.UUIDs) {
		return ""
	}
	return c.nodes.Current(h.UUIDs)
}

// rebindCache follows a change of a node: it may be new, silent or gone.
func (c *Core) rebindCache(spec cluster.Spec) {
	h := c.caches.byNode[spec.ID]
	for i := 0; h == nil && i < len(spec.GPUs); i++ {
		h = c.caches.byUUID[spec.GPUs[i].UUID]
	}
	if h == nil {
		return
	}
	if node := c.nodeOfCache(h); node != h.node && (node == "" || c.engine.Cluster().Node(node) != nil) {
		c.caches.bind(h, node)
	}
}

func (c *Core) cacheReported(in CacheReported) {
	if len(in.UUIDs) == 0 {
		return
	}
	previous := c.caches.store(in)
	for _, m := range measureDownloads(previous, in.Report) {
		c.act(m)
	}
	h := c.caches.host(in.UUIDs)
	c.caches.bind(h, c.nodeOfCache(h))
	full := false
	for _, cached := range in.Report.Copies {
		known := func(p weights.Copy) bool {
			return p.Assignment == cached.Assignment && p.Fault.Code == cached.Fault.Code
		}
		if cached.Fault.Code == "" || slices.ContainsFunc(previous.Copies, known) {
			continue
		}
		c.note("download failed", "node", c.nodes.Name(h.node), "digest", cached.Digest, "source", c.nodes.Name(cached.Source), "error", cached.Fault.Message)
		full = full || cached.Fault.Code == weights.CacheFull && c.caches.Tree().Prioritized(cached.Digest)
	}
	if full {
		c.freeCache(c.lanes.holding(in.UUIDs))
	}
}

// freeCache releases the versions that lanes keep in a full cache. Idle lanes close only if the
// download fails again after parked models were evicted.
func (c *Core) freeCache(lanes []*lane) {
	if c.lanes.evictVersions(lanes) {
		return
	}
	for _, l := range lanes {
		if l.rec.Pins != "" || l.parking.evicting {
			c.closeIdle(l, "its weights must make room for those of a queued gang")
		}
	}
}

// stageWeights waits for the end of the warm-up, so that a new leader knows the transfers under way.
func (c *Core) stageWeights() {
	if !c.deciding() {
		return
	}
	plan := c.caches.Plan(c.now)
	for _, d := range plan.Orders {
		c.act(OrderDownloads{UUID: c.caches.byNode[d.Node].UUIDs[0], Order: d.Order})
	}
	for _, id := range plan.Progressed {
		c.act(Changed{id})
	}
	for _, f := range plan.Failed {
		c.leaveRoom(usual)
		c.endQueued(c.gangs.get(f.Gang), gang.Failed, f.Reason)
	}
}

func (c *Core) prefetchWeights(in PrefetchRequest) {
	err := fmt.Errorf("the new leader is still reconciling cluster state: %w", gang.ErrNotNow)
	if c.deciding() {
		err = c.caches.Prefetch(c.now, in.Prefetch)
	}
	c.act(Answer{Reply: in.Reply, Err: err})
}

// weightsUnusable handles a lane whose keeper found a version evicted, modified or discarded.
// The node repairs its copy even if the lane is idle or its attempt has already ended.
func (c *Core) weightsUnusable(l *lane, message string) {
	l.doom()
	for digest := range strings.SplitSeq(l.rec.Pins, "+") {
		c.caches.Tree().Suspect(c.now, l.rec.Node, digest)
	}
	why := fmt.Sprintf("node %s: %s", c.nodes.Name(l.rec.Node), message)
	switch g := c.gangs.ofRun(l.laneRun()); {
	case g == nil:
		c.closeIdle(l, why)
	case c.gangs.active(l.laneRun()) != nil:
		c.fail(g, failure.WeightsUnusable, why, l)
	case g.cause == causeGuessed:
		c.acquit(g, l, failure.WeightsUnusable, why)
	}
}

// Weights describes a version.
func (v View) Weights(digest string) weights.Status {
	s := weights.Status{Digest: digest, Nodes: v.core.caches.Tree().Nodes(digest)}
	for _, g := range v.core.gangs.all() {
		if !g.rec.State.Terminal() && slices.ContainsFunc(g.spec.Pins, func(p gang.Pin) bool { return p.Digest == digest }) {
			s.Gangs++
		}
	}
	for _, l := range v.core.lanes.all() {
		if l.rec.State != gang.LaneClosed && strings.Contains(l.rec.Pins, digest) {
			s.Lanes++
		} else if l.hasParkedVersion(digest) {
			s.Parked++
		}
	}
	return s
}
