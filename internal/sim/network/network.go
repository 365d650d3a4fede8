// Package network simulates the network links, disks and caches with which nodes execute download orders for model weights.
//
// The simulation models transfer rates, not packets. Each transfer gets an equal share of every resource that it
// uses, and no other transfer gets the part that it leaves unused. Data advances one hop per Tick. Both
// simplifications make transfers slower than real ones.
package network

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/fleet/weights"
)

const (
	// Tick is the simulation's time step. It equals the tick interval of the leader's loop.
	Tick = 100 * time.Millisecond
	// reportInterval is how often a real node reports its progress.
	reportInterval = time.Second
)

// Network is a set of nodes and the origin, which is the storage that holds every model version.
type Network struct {
	hardware config.Hardware
	// inUse reports whether a lane holds a version.
	inUse    func(node, digest string) bool
	versions map[string]*Version
	byID     map[string]*node
	// active lists the nodes that have an order or something to report.
	active []*node
}

// Version holds the transfer statistics of one model version.
type Version struct {
	Bytes, OriginBytes int64
	// Downloads counts the completed downloads. Completed is when the last one ended.
	Downloads int
	Completed time.Duration
}

type node struct {
	id, leaf string
	// speed scales the node's bandwidth: 1 is healthy, and 0 is down.
	speed float64
	// maxBytesPerSecond is the rate limit of the node's order, or 0 if it has none.
	maxBytesPerSecond int64
	copies            []*replica
	reportAt          time.Duration
	active            bool
}

// replica is a node's complete or partial copy of a version.
type replica struct {
	weights.Copy
	// keep lists the digests that must not be evicted to make space for this copy.
	keep []string
	// reserved is set once the copy has its space in the cache.
	reserved bool
	lastUsed time.Duration
}

// New returns a network without nodes or versions.
func New(h config.Hardware, inUse func(node, digest string) bool) *Network {
	return &Network{hardware: h, inUse: inUse, versions: make(map[string]*Version), byID: make(map[string]*node)}
}

// AddVersion stores a version at the origin, and returns its live statistics.
func (net *Network) AddVersion(digest string, bytes int64) *Version {
	net.versions[digest] = &Version{Bytes: bytes}
	return net.versions[digest]
}

// AddNode adds a healthy node. cached lists the digests of the versions that it already has on disk.
func (net *Network) AddNode(id string, domains []string, cached ...string) {
	n := &node{id: id, leaf: strings.Join(domains, "/"), speed: 1}
	for _, digest := range cached {
		size := net.versions[digest].Bytes
		n.copies = append(n.copies, &replica{Copy: weights.Copy{Digest: digest, State: weights.Ready, Bytes: size, Total: size}, reserved: true})
	}
	net.byID[id] = n
	net.activate(n)
}

// SetSpeed scales a node's bandwidth, and triggers a report. At speed 0 the node neither transfers nor reports.
func (net *Network) SetSpeed(id string, speed float64) {
	net.byID[id].speed = speed
	net.activate(net.byID[id])
}

// Touch records that a node has used a version.
func (net *Network) Touch(now time.Duration, id, digest string) {
	if r := net.byID[id].find(digest); r != nil {
		r.lastUsed = now
	}
}

// activate makes a node report in the next Step.
func (net *Network) activate(n *node) {
	n.reportAt = 0
	if !n.active {
		net.active = append(net.active, n)
		n.active = true
	}
}

func (n *node) find(digest string) *replica {
	if i := slices.IndexFunc(n.copies, func(r *replica) bool { return r.Digest == digest }); i >= 0 {
		return n.copies[i]
	}
	return nil
}

// Order replaces a node's download order. Incomplete copies that the new order does not mention are deleted.
func (net *Network) Order(id string, o weights.Order) {
	n := net.byID[id]
	n.maxBytesPerSecond = o.BytesPerSecond
	for _, r := range n.copies {
		r.Assignment = 0
	}
	for _, f := range o.Fetches {
		r := n.find(f.Digest)
		if r == nil {
			r = &replica{Copy: weights.Copy{Digest: f.Digest, State: weights.Downloading, Total: net.versions[f.Digest].Bytes}}
			n.copies = append(n.copies, r)
		}
		r.Assignment = f.Assignment
		r.Source = f.Source.Node
		r.Verified = f.Verify
		r.keep = f.Keep
	}
	n.copies = slices.DeleteFunc(n.copies, func(r *replica) bool { return r.Assignment == 0 && r.State != weights.Ready })
	for _, r := range slices.Clone(n.copies) {
		if !r.reserved && r.State == weights.Downloading {
			net.reserve(n, r)
		}
	}
	net.activate(n)
}

// reserve frees cache space for a download by evicting the least recently used versions. If that is not enough, it
// fails the download.
func (net *Network) reserve(n *node, r *replica) {
	excess := r.Total - net.hardware.CacheBytes()
	for _, other := range n.copies {
		if other.reserved {
			excess += other.Total
		}
	}
	oldestFirst := slices.SortedStableFunc(slices.Values(n.copies), func(a, b *replica) int { return cmp.Compare(a.lastUsed, b.lastUsed) })
	kept := slices.DeleteFunc(oldestFirst, func(other *replica) bool {
		evict := excess > 0 && other.State == weights.Ready && !slices.Contains(r.keep, other.Digest) && !net.inUse(n.id, other.Digest)
		if evict {
			excess -= other.Total
		}
		return evict
	})
	if excess > 0 {
		r.State = weights.Failed
		r.Fault = weights.Fault{Code: weights.CacheFull, Message: "the cache is full of versions in use"}
		return
	}
	n.copies = kept
	r.reserved = true
}

// Active reports whether Step has anything to do.
func (net *Network) Active() bool { return len(net.active) > 0 }

// Step simulates the Tick that ends now and delivers the reports that are due. It returns the bytes moved.
func (net *Network) Step(now time.Duration, deliver func(node string, r weights.Report)) int64 {
	moved := net.transfer(now)
	net.active = slices.DeleteFunc(net.active, func(n *node) bool {
		if n.speed > 0 && now >= n.reportAt {
			n.reportAt = now + reportInterval
			report := weights.Report{Address: n.id, CapacityBytes: net.hardware.CacheBytes()}
			for _, r := range n.copies {
				report.Copies = append(report.Copies, r.Copy)
			}
			deliver(n.id, report)
		}
		n.active = n.speed > 0 && slices.ContainsFunc(n.copies, func(r *replica) bool { return r.Assignment != 0 })
		return !n.active
	})
	return moved
}
