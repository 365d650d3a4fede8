package tree

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// version tracks the distribution of one manifest. Its maps are keyed by node ID.
type version struct {
	digest                string
	totalBytes            int64
	replicas, downloading map[string]*replica
	// children lists the replicas that read from each source. A source may not have reported yet.
	children map[string][]*replica
	// settleDeadline is the time by which the nodes should have reported a tree that an earlier leader built.
	settleDeadline time.Time
	// planned is set by the first Plan after settleDeadline.
	planned bool
	// lostRoot is set when a root of the tree has left. regainedCopy is set when a complete copy has appeared while
	// the origin is being read.
	lostRoot, regainedCopy bool
	bestRate               float64
	origin                 originHealth
	// slowReaders counts the origin readers that were replaced as slow.
	slowReaders int
	// invalid is set once the manifest is known to be unusable.
	invalid weights.Fault
}

// replica is one version on one node.
type replica struct {
	host    *host
	version *version
	state   weights.State
	// since is when the download started or failed.
	since time.Time
	bytes int64
	fault weights.Fault
	// unpackBytes and unpackTotal are from the node's last report.
	unpackBytes, unpackTotal int64

	source     string // a node ID, weights.Origin, or empty
	assignment uint64
	verify     uint64 // the requested verification; nonzero until the node confirms it
	health
}

func (r *replica) parent() *replica { return r.version.replicas[r.source] }

func (r *replica) children() []*replica { return r.version.children[r.host.ID] }

// unpacking reports whether a download has all its files. It then needs no source, and can be one.
func (r *replica) unpacking() bool {
	return r.state == weights.Downloading && r.unpackTotal > 0 && r.verify == 0
}

// farAhead reports whether r is almost complete while the peer has less than half. That happens if r already has
// another tag of the same image.
func (r *replica) farAhead(peer *replica) bool {
	total := r.version.totalBytes
	return peer != nil && peer.state == weights.Downloading && peer.bytes < total/2 && total-r.bytes < total/lagDivisor
}

func (r *replica) mayRetry(now time.Time) bool {
	return r.state == weights.Failed && now.Sub(r.since) >= RetryAfter
}

func (p *Planner) replica(node, digest string) *replica {
	if h := p.hosts[node]; h != nil {
		return h.replicas[digest]
	}
	return nil
}

// add creates a replica that is downloading and has no source.
func (p *Planner) add(now time.Time, h *host, digest string) *replica {
	v := p.versions[digest]
	if v == nil {
		v = &version{
			digest: digest, replicas: make(map[string]*replica), downloading: make(map[string]*replica),
			children: make(map[string][]*replica),
		}
		p.versions[digest] = v
	}
	r := &replica{host: h, version: v, since: now}
	h.replicas[digest] = r
	v.replicas[h.ID] = r
	p.setState(r, weights.Downloading)
	return r
}

func (p *Planner) setState(r *replica, s weights.State) {
	was := r.state
	v := r.version
	r.state = s
	if s == weights.Downloading {
		v.downloading[r.host.ID] = r
	} else {
		delete(v.downloading, r.host.ID)
		p.setEdge(r, "")
	}
	if (was == weights.Ready) != (s == weights.Ready) {
		p.hooks.Ready(r.host.ID, v.digest, s == weights.Ready)
	}
}

// setEdge records an edge of the tree. Unlike setSource, it sends the node no order.
func (p *Planner) setEdge(r *replica, source string) {
	children := r.version.children
	children[r.source] = slices.DeleteFunc(children[r.source], func(c *replica) bool { return c == r })
	if len(children[r.source]) == 0 {
		delete(children, r.source)
	}
	p.originReaders += btoi(source == weights.Origin) - btoi(r.source == weights.Origin)
	r.source = source
	if source != "" {
		children[source] = append(children[source], r)
	}
}

// setSource changes an edge, and schedules a new order for the node.
func (p *Planner) setSource(r *replica, source string) {
	p.setEdge(r, source)
	r.assignment = p.nextSerial()
	r.sample = sample{}
	p.outdated[r.host.ID] = r.host
}

func (p *Planner) releaseChildren(r *replica) {
	for _, child := range slices.Clone(r.children()) {
		p.setSource(child, "")
	}
}

func (p *Planner) fail(now time.Time, r *replica, f weights.Fault) {
	p.setState(r, weights.Failed)
	p.releaseChildren(r)
	r.since = now
	r.fault = f
	p.outdated[r.host.ID] = r.host
}

func (p *Planner) failAll(now time.Time, v *version, f weights.Fault) {
	for _, id := range sortedKeys(v.downloading) {
		if r := v.downloading[id]; !r.unpacking() {
			p.fail(now, r, f)
		}
	}
}

// drop removes a replica and its edges.
func (p *Planner) drop(r *replica) {
	if r.parent() == nil && len(r.children()) > 0 {
		r.version.lostRoot = true
	}
	p.setState(r, weights.Failed)
	p.releaseChildren(r)
	p.removeReplica(r)
}

// removeReplica removes a replica that has no edges.
func (p *Planner) removeReplica(r *replica) {
	v := r.version
	delete(r.host.replicas, v.digest)
	delete(v.replicas, r.host.ID)
	if len(v.replicas) == 0 {
		delete(p.versions, v.digest)
	}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}
