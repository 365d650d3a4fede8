package tree

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// Active reports whether Plan has anything to do.
func (p *Planner) Active() bool {
	for _, v := range p.versions {
		if len(v.downloading) > 0 {
			return true
		}
	}
	return len(p.outdated) > 0
}

// Prioritized reports whether Prioritize listed a version.
func (p *Planner) Prioritized(digest string) bool { return p.priorities[digest] != 0 }

// Knows reports whether any node has or is downloading a version.
func (p *Planner) Knows(digest string) bool { return p.versions[digest] != nil }

// Speed returns the measured rate of recent downloads, in bytes per second.
func (p *Planner) Speed() float64 { return cmp.Or(p.speed, assumedSpeed) }

// Capacity returns the size of a node's cache, and whether the node has reported one.
func (p *Planner) Capacity(node string) (bytes int64, known bool) {
	if h := p.hosts[node]; h != nil {
		return h.report.CapacityBytes, true
	}
	return 0, false
}

// State returns the state and progress of a version on a node. The state is empty if RequestDownload
// would start a download.
func (p *Planner) State(now time.Time, node, digest string) (s weights.State, bytes int64) {
	if r := p.replica(node, digest); r != nil && !r.mayRetry(now) {
		return r.state, r.bytes
	}
	return "", 0
}

// Stalled returns for how long a download has verified no data, or 0 if that is under a minute.
func (p *Planner) Stalled(now time.Time, node, digest string) time.Duration {
	if r := p.replica(node, digest); r != nil {
		return r.stalled(now)
	}
	return 0
}

// Summary describes the distribution of a version.
type Summary struct {
	Ready, Downloading int
	// Bytes is the combined progress of all downloads.
	Bytes int64
	// Unpacking counts the downloads that have all files. Their combined progress is UnpackBytes out of UnpackTotal.
	Unpacking                int
	UnpackBytes, UnpackTotal int64
	// Remaining estimates the time until the last download ends. It is 0 until a rate has been measured.
	Remaining time.Duration
	// Invalid is set if no node can ever use the version.
	Invalid weights.Fault
	// Problem describes a failing origin, or else the latest failure on a node.
	Problem string
}

// CacheFull reports whether a node's last download of a version failed because the cache was full of versions in use.
func (p *Planner) CacheFull(node, digest string) bool {
	r := p.replica(node, digest)
	return r != nil && r.state == weights.Failed && r.fault.Code == weights.CacheFull
}

// Summarize returns the Summary of a version. Its cost is linear in the number of copies.
func (p *Planner) Summarize(digest string) Summary {
	v := p.versions[digest]
	if v == nil {
		return Summary{}
	}
	s := Summary{Downloading: len(v.downloading), Invalid: v.invalid}
	var failed *replica
	for _, r := range v.replicas {
		switch {
		case r.state == weights.Ready:
			s.Ready++
		case r.unpacking():
			s.Unpacking++
			s.Bytes += r.bytes
			s.UnpackBytes += r.unpackBytes
			s.UnpackTotal += r.unpackTotal
		case r.state == weights.Downloading:
			s.Bytes += r.bytes
			if r.rate >= weights.BytesPerMbit {
				s.Remaining = max(s.Remaining, time.Duration(float64(v.totalBytes-r.bytes)/r.rate*float64(time.Second)))
			}
		case failed == nil || cmp.Or(r.since.Compare(failed.since), cmp.Compare(failed.host.ID, r.host.ID)) > 0:
			failed = r
		}
	}
	if s.Downloading > 0 {
		s.Problem = v.origin.fault.Message
	}
	if s.Problem == "" && failed != nil {
		s.Problem = "node " + failed.host.Name + ": " + failed.fault.Message
	}
	return s
}

// Nodes lists the copies of a version by node name.
func (p *Planner) Nodes(digest string) []weights.NodeStatus {
	v := p.versions[digest]
	if v == nil {
		return nil
	}
	out := make([]weights.NodeStatus, 0, len(v.replicas))
	for _, r := range v.replicas {
		s := weights.NodeStatus{
			Node: r.host.ID, Name: r.host.Name, State: r.state, Bytes: r.bytes, Total: v.totalBytes, Source: r.source, Reason: r.fault.Message,
		}
		switch peer := r.parent(); {
		case peer != nil:
			s.Source = peer.host.Name
		case r.state != weights.Downloading:
		case r.unpacking():
			s.Reason = "unpacking: " + weights.FormatProgress(r.unpackBytes, r.unpackTotal)
		case r.verify != 0:
			s.Reason = "verifying its copy"
		case v.origin.fault.Code != "":
			s.Reason = v.origin.fault.Message
		case r.source == "" && p.originReaders >= p.settings.OriginReaders:
			s.Reason = "waiting for another download to leave the blob store (origin_readers)"
		}
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b weights.NodeStatus) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node))
	})
	return out
}
