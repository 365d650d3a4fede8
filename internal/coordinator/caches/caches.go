// Package caches tracks the weights on each node's disk, and orders their downloads.
package caches

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/staging"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Caches passes the hosts' cache reports to the Stager. The Stager identifies nodes by their Nomad ID. A host is
// identified by its GPUs, and may report before Nomad lists it.
type Caches struct {
	*staging.Stager
	step   *step.Step
	engine *feed.Engine
	nodes  *nodes.Registry
	byUUID map[string]*hostCache
	byNode map[string]*hostCache
}

// hostCache is the last report of a connected driver plugin.
type hostCache struct {
	msg.CacheReported
	node string // the ID under which the Stager has the report, or empty
}

// New returns empty caches. state looks up the state of a gang.
func New(s *step.Step, engine *feed.Engine, registry *nodes.Registry, settings weights.Settings, state func(gang.ID) gang.State) *Caches {
	return &Caches{
		Stager: staging.New(engine.Engine, settings, state),
		step:   s, engine: engine, nodes: registry, byUUID: make(map[string]*hostCache), byNode: make(map[string]*hostCache),
	}
}

func (n *Caches) host(uuids []string) *hostCache {
	for _, u := range uuids {
		if h := n.byUUID[u]; h != nil {
			return h
		}
	}
	return nil
}

// Copies returns the contents of a node's cache, as last reported.
func (n *Caches) Copies(node string) []weights.Copy {
	if h := n.byNode[node]; h != nil {
		return h.Report.Copies
	}
	return nil
}

// store keeps a report, and returns its host and the report that it replaces.
func (n *Caches) store(in msg.CacheReported) (h *hostCache, previous weights.Report) {
	h = n.host(in.UUIDs)
	if h == nil || !slices.Equal(h.UUIDs, in.UUIDs) {
		n.Disconnect(in.UUIDs)
		h = new(hostCache)
		for _, u := range in.UUIDs {
			n.byUUID[u] = h
		}
	}
	previous = h.Report
	h.CacheReported = in
	return h, previous
}

// bind passes a host's report to the Stager under a node ID. If node is empty, it withdraws the report instead.
func (n *Caches) bind(h *hostCache, node string) {
	if h.node != node && n.byNode[h.node] == h {
		n.Tree().Remove(h.node)
		delete(n.byNode, h.node)
	}
	h.node = node
	if node != "" {
		n.byNode[node] = h
		n.ApplyReport(n.step.Now(), node, h.Report)
	}
}

// Disconnect drops the cache report of the host with these GPUs.
func (n *Caches) Disconnect(uuids []string) {
	if h := n.host(uuids); h != nil {
		n.bind(h, "")
		for _, u := range h.UUIDs {
			delete(n.byUUID, u)
		}
	}
}

// Flush reports the nodes that have gained or lost a version to the engine.
func (n *Caches) Flush() {
	for _, ev := range n.TakeEvents() {
		n.engine.Report(ev, "report cached weights to scheduler")
	}
}

// nodeOfCache returns the live node that has a host's GPUs, or "".
func (n *Caches) nodeOfCache(h *hostCache) string {
	if n.nodes.Silent(h.UUIDs) {
		return ""
	}
	return n.nodes.LiveNodeWithGPUs(h.UUIDs)
}

// HandleNodeChange handles a node that may be new, silent or gone.
func (n *Caches) HandleNodeChange(spec cluster.Spec) {
	h := n.byNode[spec.ID]
	for i := 0; h == nil && i < len(spec.GPUs); i++ {
		h = n.byUUID[spec.GPUs[i].UUID]
	}
	if h == nil {
		return
	}
	if node := n.nodeOfCache(h); node != h.node && (node == "" || n.engine.Cluster().Node(node) != nil) {
		n.bind(h, node)
	}
}

// Observe applies a report, and reports whether a queued gang's download has just failed because the cache is full.
func (n *Caches) Observe(in msg.CacheReported) (full bool) {
	if len(in.UUIDs) == 0 {
		return false
	}
	h, previous := n.store(in)
	for _, m := range measureDownloads(previous, in.Report) {
		n.step.AddAction(m)
	}
	n.bind(h, n.nodeOfCache(h))
	for _, cached := range in.Report.Copies {
		sameFault := func(p weights.Copy) bool {
			return p.Assignment == cached.Assignment && p.Fault.Code == cached.Fault.Code
		}
		if cached.Fault.Code == "" || slices.ContainsFunc(previous.Copies, sameFault) {
			continue
		}
		n.step.Log("download failed", "node", n.nodes.Name(h.node), "digest", cached.Digest, "source", n.nodes.Name(cached.Source), "error", cached.Fault.Message)
		full = full || cached.Fault.Code == weights.CacheFull && n.Tree().Prioritized(cached.Digest)
	}
	return full
}

// StageDownloads orders downloads, and calls fail for gangs that cannot get their weights. It does nothing while a new
// leader is reconciling, because the transfers in progress are not known yet.
func (n *Caches) StageDownloads(fail func(id gang.ID, why string)) {
	if !n.step.Deciding() {
		return
	}
	plan := n.Plan(n.step.Now())
	for _, d := range plan.Orders {
		n.step.AddAction(msg.OrderDownloads{UUID: n.byNode[d.Node].UUIDs[0], Order: d.Order})
	}
	for _, id := range plan.Progressed {
		n.step.Notify(id)
	}
	for _, f := range plan.Failed {
		n.step.Reserve()
		fail(f.Gang, f.Reason)
	}
}

// PrefetchWeights handles a request to download a version ahead of use.
func (n *Caches) PrefetchWeights(in msg.PrefetchRequest) {
	err := step.ErrReconciling
	if n.step.Deciding() {
		err = n.Prefetch(n.step.Now(), in.Prefetch)
	}
	n.step.Reply(in.Reply, err)
}

// measureDownloads returns the download metrics for the time between two consecutive reports of a host.
func measureDownloads(previous, current weights.Report) (out []msg.Action) {
	if previous.Secret != current.Secret {
		return nil // the first report on a connection may repeat what has been counted
	}
	for _, c := range current.Copies {
		var before weights.Copy
		if i := slices.IndexFunc(previous.Copies, func(p weights.Copy) bool { return p.Digest == c.Digest }); i >= 0 {
			before = previous.Copies[i]
		}
		m := msg.DownloadMeasured{FromOrigin: cmp.Or(c.Source, before.Source) == weights.Origin, Bytes: max(0, c.Received-before.Received)}
		if c.Assignment != before.Assignment || c.Fault.Code != before.Fault.Code {
			m.Fault = c.Fault.Code
		}
		if m.Bytes > 0 || m.Fault != "" {
			out = append(out, m)
		}
	}
	return out
}

// Totals counts the copies on all nodes by state, and the bytes that remain to be downloaded.
func (n *Caches) Totals() (copies map[weights.State]int, remaining int64) {
	copies = make(map[weights.State]int)
	for _, host := range n.byNode {
		for _, c := range host.Report.Copies {
			copies[c.State]++
			if c.State == weights.Downloading {
				remaining += max(0, c.Total-c.Bytes)
			}
		}
	}
	return copies, remaining
}

// ReadyNodes counts the nodes that have a version on disk.
func (n *Caches) ReadyNodes(digest string) int { return n.Tree().Summarize(digest).Ready }
