package tree

import (
	"cmp"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

const (
	// settleTime is how long a new leader waits for a source that has not reported yet.
	settleTime = 3 * time.Second
	// minMeasuredBytes is the smallest download that counts toward the measured speed. The time of a smaller one is
	// mostly latency.
	minMeasuredBytes = 64 << 20
)

// ApplyReport applies the state of a node. Nodes report every change of state immediately, and progress every second.
func (p *Planner) ApplyReport(now time.Time, n Node, report weights.Report) {
	p.advanceSerial(now)
	h := p.hosts[n.ID]
	if h == nil || h.report.Secret != report.Secret {
		p.Remove(n.ID) // a restarted driver has no orders, and honors no old ticket
		h = &host{replicas: make(map[string]*replica), limit: -1}
		p.hosts[n.ID] = h
	}
	h.Node = n
	h.leaf = strings.Join(n.Domains, "\x00")
	h.report = report
	h.report.Copies = nil
	reported := make(map[string]bool, len(report.Copies))
	for _, c := range report.Copies {
		reported[c.Digest] = true
		r := h.replicas[c.Digest]
		if r == nil {
			r = p.adopt(now, h, c)
		}
		p.update(now, r, c)
	}
	for _, digest := range sortedKeys(h.replicas) {
		switch r := h.replicas[digest]; {
		case reported[digest]:
		case r.state == weights.Ready: // the node has evicted the copy
			p.drop(r)
		case r.state == weights.Downloading: // send the order again, because it may have been lost
			p.outdated[h.ID] = h
		}
	}
}

// adopt tracks a copy that was started under an earlier leader or driver.
func (p *Planner) adopt(now time.Time, h *host, c weights.Copy) *replica {
	r := p.add(now, h, c.Digest)
	r.assignment = c.Assignment
	r.received = c.Received
	r.receivedBefore = c.Received
	switch v := r.version; {
	case c.State == weights.Ready:
		v.regainedCopy = len(v.children[weights.Origin]) > 0 && !p.settings.Proxied()
	case c.State != weights.Downloading:
	case v.planned: // the tree was already planned without this node
		p.setSource(r, "")
	default:
		p.setEdge(r, c.Source)
		v.settleDeadline = now.Add(settleTime)
	}
	return r
}

func (p *Planner) update(now time.Time, r *replica, c weights.Copy) {
	v := r.version
	r.recordActivity(now, c)
	v.totalBytes = cmp.Or(c.Total, v.totalBytes)
	r.bytes = c.Bytes
	if c.Verified == r.verify {
		r.verify = 0
	}
	r.unpackBytes = c.UnpackBytes
	r.unpackTotal = c.UnpackTotal
	if r.unpacking() {
		p.endTransfer(now, r, c)
	}
	if c.Assignment != 0 && (c.State == weights.Ready || r.state == weights.Failed) {
		p.outdated[r.host.ID] = r.host // send an order that ends the download
	}
	switch {
	case c.State == weights.Ready && r.verify == 0:
		p.complete(now, r, c)
	case r.state == weights.Failed:
	case r.state == weights.Ready: // the node found its copy damaged
		r.since = now
		p.setState(r, weights.Downloading)
		p.releaseChildren(r)
		p.setSource(r, "")
	case c.Assignment != r.assignment:
		p.outdated[r.host.ID] = r.host
	case c.Fault.Code == weights.InvalidManifest:
		v.invalid = c.Fault
		p.failAll(now, v, c.Fault)
	case c.State == weights.Failed:
		p.fail(now, r, c.Fault)
	default:
		p.checkHealth(now, r, c)
	}
}

func (p *Planner) complete(now time.Time, r *replica, c weights.Copy) {
	if r.state != weights.Ready {
		p.endTransfer(now, r, c)
		p.setState(r, weights.Ready)
	}
}

// endTransfer measures a download that has all its files, and frees its source. Repeating it has no effect.
func (p *Planner) endTransfer(now time.Time, r *replica, c weights.Copy) {
	bytes := c.Received - r.receivedBefore
	took := now.Sub(r.since)
	if bytes >= minMeasuredBytes && took > 0 && r.fault.Code == "" {
		rate := float64(bytes) / took.Seconds()
		p.speed = 0.8*cmp.Or(p.speed, rate) + 0.2*rate
	}
	if r.source == weights.Origin {
		r.version.origin = originHealth{}
	}
	r.fault = weights.Fault{}
	r.receivedBefore = c.Received
	p.setEdge(r, "")
}
