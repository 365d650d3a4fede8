// Package tree assigns a source to each node that downloads a version. The nodes form a tree along the network
// topology, so that the origin, which is the blob store, is read only once.
//
// The Planner does no I/O and persists nothing: a new leader rebuilds it from the nodes' reports.
package tree

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

const (
	// RetryAfter is how long a node must wait after a failed download before it is retried.
	RetryAfter = 15 * time.Second
	// failureRetention is how long a failure stays in the status.
	failureRetention = time.Hour
	// assumedSpeed, in bytes per second, applies until a download has been measured.
	assumedSpeed = 1000 * weights.BytesPerMbit
)

// Node identifies a node. Domains has one name per topology level, widest first.
type Node struct {
	ID, Name string
	Domains  []string
}

// Hooks connect a Planner to its owner. Busy and Ready are required. Hooks must not modify the Planner.
type Hooks struct {
	// Busy reports whether a node runs a gang.
	Busy func(node string) bool
	// Needed, if set, reports whether a node must not evict a version, even for a more urgent one.
	Needed func(node, digest string) bool
	// Ready is called when a node gains or loses a complete copy.
	Ready func(node, digest string, ready bool)
}

// Planner tracks the copies of every version. It is not safe for concurrent use.
type Planner struct {
	settings weights.Settings
	hooks    Hooks
	hosts    map[string]*host
	versions map[string]*version
	// outdated holds the hosts that need a new order.
	outdated map[string]*host
	// priorities maps each version in demand to its priority, starting at 1 for the most urgent.
	priorities    map[string]int
	originReaders int
	// serial is the last number used for an assignment or a verification.
	serial    uint64
	speed     float64
	lastSweep time.Time
}

// host is a connected node.
type host struct {
	Node
	// leaf identifies the node's narrowest topology domain.
	leaf     string
	report   weights.Report // with Copies cleared
	replicas map[string]*replica
	limit    int64 // the bandwidth cap in its last order; -1 before the first
}

// New returns a Planner without nodes. Zero limits select their defaults.
func New(s weights.Settings, hooks Hooks) *Planner {
	defaults := weights.DefaultSettings()
	s.OriginReaders = cmp.Or(s.OriginReaders, defaults.OriginReaders)
	s.Fanout = cmp.Or(s.Fanout, defaults.Fanout)
	return &Planner{
		settings: s, hooks: hooks,
		hosts: make(map[string]*host), versions: make(map[string]*version), outdated: make(map[string]*host),
	}
}

// RequestDownload starts a download unless the node has the version, is downloading it, or failed within RetryAfter. It
// reports whether it started one. A download runs until it completes or fails.
func (p *Planner) RequestDownload(now time.Time, node, digest string, bytes int64) bool {
	h := p.hosts[node]
	if h == nil {
		return false
	}
	if r := h.replicas[digest]; r != nil {
		if !r.mayRetry(now) {
			return false
		}
		p.drop(r)
	}
	p.advanceSerial(now)
	r := p.add(now, h, digest)
	r.version.totalBytes = cmp.Or(r.version.totalBytes, bytes)
	p.setSource(r, "")
	return true
}

// RequestReverify makes a node hash its copy again and repair it. Until then the copy is not ready.
func (p *Planner) RequestReverify(now time.Time, node, digest string) {
	r := p.replica(node, digest)
	if r == nil || r.state == weights.Failed || r.verify != 0 {
		return
	}
	p.advanceSerial(now)
	r.verify = p.nextSerial()
	r.since = now
	p.setState(r, weights.Downloading)
	p.releaseChildren(r)
	p.setSource(r, "")
}

// Remove drops a node that is disconnected or unresponsive.
func (p *Planner) Remove(node string) {
	h := p.hosts[node]
	if h == nil {
		return
	}
	for _, digest := range sortedKeys(h.replicas) {
		p.drop(h.replicas[digest])
	}
	delete(p.hosts, node)
	delete(p.outdated, node)
}

// Prioritize sets the versions that gangs wait for, most urgent first. Their downloads get to read the origin in that
// order. A listed version is never evicted for a less urgent or unlisted one.
func (p *Planner) Prioritize(digests []string) {
	p.priorities = make(map[string]int, len(digests))
	for i, digest := range slices.Backward(digests) {
		p.priorities[digest] = i + 1
	}
}

// compareUrgency sorts versions as Prioritize listed them.
func (p *Planner) compareUrgency(a, b string) int {
	const unlisted = 1 << 30
	return cmp.Compare(cmp.Or(p.priorities[a], unlisted), cmp.Or(p.priorities[b], unlisted))
}

// Dispatch is an order for one node. The caller adds the blob store's URL.
type Dispatch struct {
	Node  string
	Order weights.Order
}

// Plan assigns sources and returns the orders that changed. Its work is bounded, so call
// it several times a second while Active.
func (p *Planner) Plan(now time.Time) []Dispatch {
	p.advanceSerial(now)
	p.sweep(now)
	var active []*version
	for _, v := range p.versions {
		if len(v.downloading) > 0 {
			active = append(active, v)
		}
	}
	slices.SortFunc(active, func(a, b *version) int {
		return cmp.Or(p.compareUrgency(a.digest, b.digest), cmp.Compare(a.digest, b.digest))
	})
	budget := maxAssignments
	for _, v := range active {
		budget -= p.assign(now, v, budget)
		for _, r := range v.downloading {
			p.checkLimit(r.host)
			if parent := r.parent(); parent != nil {
				p.checkLimit(parent.host)
			}
		}
	}
	var out []Dispatch
	for _, id := range sortedKeys(p.outdated) {
		out = append(out, Dispatch{id, p.buildOrder(p.outdated[id])})
	}
	clear(p.outdated)
	return out
}

func (p *Planner) limitOf(h *host) int64 { return p.settings.BytesPerSecond(p.hooks.Busy(h.ID)) }

func (p *Planner) checkLimit(h *host) {
	if p.limitOf(h) != h.limit {
		p.outdated[h.ID] = h
	}
}

func (p *Planner) buildOrder(h *host) weights.Order {
	h.limit = p.limitOf(h)
	o := weights.Order{Proxy: p.settings.Proxy, Mirror: p.settings.Mirror, BytesPerSecond: h.limit}
	digests := sortedKeys(h.replicas)
	for _, digest := range digests {
		r := h.replicas[digest]
		if r.state != weights.Downloading {
			continue
		}
		f := weights.Fetch{Digest: digest, Assignment: r.assignment, Verify: r.verify, Source: weights.Source{Node: r.source}}
		if peer := p.hosts[r.source]; peer != nil {
			f.Source.Address = peer.report.Address
			f.Source.Certificate = peer.report.Certificate
			f.Source.Ticket = weights.Ticket(peer.report.Secret, digest)
		}
		for _, other := range digests {
			if p.compareUrgency(other, digest) < 0 || other != digest && p.hooks.Needed != nil && p.hooks.Needed(h.ID, other) {
				f.Keep = append(f.Keep, other)
			}
		}
		o.Fetches = append(o.Fetches, f)
	}
	return o
}

// sweep drops old failures.
func (p *Planner) sweep(now time.Time) {
	if now.Sub(p.lastSweep) < time.Minute {
		return
	}
	p.lastSweep = now
	for _, v := range p.versions {
		for _, r := range v.replicas {
			if r.state == weights.Failed && now.Sub(r.since) > failureRetention {
				p.removeReplica(r)
			}
		}
	}
}

// advanceSerial raises the serial number to the current time, so that it never repeats a number of an earlier leader.
func (p *Planner) advanceSerial(now time.Time) {
	p.serial = max(p.serial, uint64(max(0, now.UnixMicro())))
}

func (p *Planner) nextSerial() uint64 {
	p.serial++
	return p.serial
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
