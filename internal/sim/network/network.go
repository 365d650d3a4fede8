// Package network simulates the links, disks and caches that execute download orders.
//
// Transfers are fluid: each gets an equal share of every resource that it uses, and a share that it cannot use is
// lost. Data advances one hop per Tick. Both simplifications make transfers slower than real ones.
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
	// Tick is the simulation's time step, which matches the leader's.
	Tick = 100 * time.Millisecond
	// reportInterval is how often a real node reports its progress.
	reportInterval = time.Second
)

// Network is a set of nodes and an origin.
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
	// speed scales the node's link: 1 is healthy, and 0 is down.
	speed    float64
	limit    int64
	copies   []*replica
	reportAt time.Duration
	active   bool
}

type replica struct {
	weights.Copy
	keep     []string
	reserved bool
	used     time.Duration
}

// New returns a network without nodes or versions.
func New(h config.Hardware, inUse func(node, digest string) bool) *Network {
	return &Network{hardware: h, inUse: inUse, versions: make(map[string]*Version), byID: make(map[string]*node)}
}

// AddVersion stores a version at the origin, and returns its live statistics.
func (w *Network) AddVersion(digest string, bytes int64) *Version {
	w.versions[digest] = &Version{Bytes: bytes}
	return w.versions[digest]
}

// AddNode adds a healthy node that has some versions on disk.
func (w *Network) AddNode(id string, domains []string, cached ...string) {
	n := &node{id: id, leaf: strings.Join(domains, "/"), speed: 1}
	for _, digest := range cached {
		size := w.versions[digest].Bytes
		n.copies = append(n.copies, &replica{Copy: weights.Copy{Digest: digest, State: weights.Ready, Bytes: size, Total: size}, reserved: true})
	}
	w.byID[id] = n
	w.wake(n)
}

// SetSpeed scales a node's link, and triggers a report. At speed 0 the node neither transfers nor reports.
func (w *Network) SetSpeed(id string, speed float64) {
	w.byID[id].speed = speed
	w.wake(w.byID[id])
}

// Touch records that a node has used a version.
func (w *Network) Touch(now time.Duration, id, digest string) {
	if r := w.byID[id].find(digest); r != nil {
		r.used = now
	}
}

func (w *Network) wake(n *node) {
	n.reportAt = 0
	if !n.active {
		w.active = append(w.active, n)
		n.active = true
	}
}

func (n *node) find(digest string) *replica {
	if i := slices.IndexFunc(n.copies, func(r *replica) bool { return r.Digest == digest }); i >= 0 {
		return n.copies[i]
	}
	return nil
}

// Order replaces a node's order.
func (w *Network) Order(id string, o weights.Order) {
	n := w.byID[id]
	n.limit = o.BytesPerSecond
	for _, r := range n.copies {
		r.Assignment = 0
	}
	for _, f := range o.Fetches {
		r := n.find(f.Digest)
		if r == nil {
			r = &replica{Copy: weights.Copy{Digest: f.Digest, State: weights.Downloading, Total: w.versions[f.Digest].Bytes}}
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
			w.reserve(n, r)
		}
	}
	w.wake(n)
}

// reserve frees cache space for a download by evicting the least recently used versions. If that is not enough, it
// fails the download.
func (w *Network) reserve(n *node, r *replica) {
	excess := r.Total - w.hardware.CacheBytes()
	for _, other := range n.copies {
		if other.reserved {
			excess += other.Total
		}
	}
	oldestFirst := slices.SortedStableFunc(slices.Values(n.copies), func(a, b *replica) int { return cmp.Compare(a.used, b.used) })
	kept := slices.DeleteFunc(oldestFirst, func(other *replica) bool {
		evict := excess > 0 && other.State == weights.Ready && !slices.Contains(r.keep, other.Digest) && !w.inUse(n.id, other.Digest)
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
func (w *Network) Active() bool { return len(w.active) > 0 }

// Step simulates the Tick that ends now and delivers the reports that are due. It returns the bytes moved.
func (w *Network) Step(now time.Duration, deliver func(node string, r weights.Report)) int64 {
	moved := w.transfer(now)
	w.active = slices.DeleteFunc(w.active, func(n *node) bool {
		if n.speed > 0 && now >= n.reportAt {
			n.reportAt = now + reportInterval
			report := weights.Report{Address: n.id, CapacityBytes: w.hardware.CacheBytes()}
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
