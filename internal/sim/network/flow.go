package network

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// flow is one transfer during one Tick.
type flow struct {
	from, to *node // from is nil if the source is the origin.
	replica  *replica
	// availableBytes is how much the source has that the receiver still lacks.
	availableBytes int64
}

// crossesLeaves reports whether the flow uses the uplink of a leaf switch.
func (f flow) crossesLeaves() bool { return f.from == nil || f.from.leaf != f.to.leaf }

// flows lists the downloads whose source has data for them.
func (net *Network) flows() (out []flow) {
	for _, n := range net.active {
		for _, r := range n.copies {
			if r.State != weights.Downloading || n.speed == 0 {
				continue
			}
			f := flow{from: net.byID[r.Source], to: n, replica: r}
			if r.Source == weights.Origin {
				f.from = nil
				f.availableBytes = r.Total - r.Bytes
			} else if f.from != nil && f.from.find(r.Digest) != nil {
				f.availableBytes = f.from.find(r.Digest).Bytes - r.Bytes
			}
			if f.availableBytes > 0 {
				out = append(out, f)
			}
		}
	}
	return out
}

// nodeMbit returns a node's bandwidth in Mbit/s, which applies to sending and to receiving separately.
func (net *Network) nodeMbit(n *node) float64 {
	mbit := min(float64(net.hardware.LinkMbit)*n.speed, float64(net.hardware.DiskMbit))
	return min(mbit, cmp.Or(float64(n.maxBytesPerSecond)/weights.BytesPerMbit, mbit))
}

// transfer advances all downloads by one Tick, and returns the bytes moved.
func (net *Network) transfer(now time.Duration) (moved int64) {
	flows := net.flows()
	sending := make(map[*node]float64, len(flows))
	receiving := make(map[*node]float64, len(flows))
	leaving := make(map[string]float64)
	entering := make(map[string]float64)
	for _, f := range flows {
		sending[f.from]++
		receiving[f.to]++
		if f.crossesLeaves() {
			entering[f.to.leaf]++
			if f.from != nil {
				leaving[f.from.leaf]++
			}
		}
	}
	for _, f := range flows {
		sourceMbit := float64(net.hardware.OriginMbit)
		uplinkShares := entering[f.to.leaf]
		if f.from != nil {
			sourceMbit = net.nodeMbit(f.from)
			uplinkShares = max(uplinkShares, leaving[f.from.leaf])
		}
		mbit := min(sourceMbit/sending[f.from], net.nodeMbit(f.to)/receiving[f.to])
		if f.crossesLeaves() {
			mbit = min(mbit, float64(net.hardware.UplinkMbit)/uplinkShares)
		}
		bytes := min(f.availableBytes, int64(mbit*weights.BytesPerMbit*Tick.Seconds()))
		net.receive(now, f, bytes)
		moved += bytes
	}
	return moved
}

func (net *Network) receive(now time.Duration, f flow, bytes int64) {
	r := f.replica
	v := net.versions[f.replica.Digest]
	r.Bytes += bytes
	r.Received += bytes
	if f.from == nil {
		v.OriginBytes += bytes
	}
	if r.Bytes == r.Total {
		r.State = weights.Ready
		r.lastUsed = now
		f.to.reportAt = 0
		v.Downloads++
		v.Completed = now
	}
}
