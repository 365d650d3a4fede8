package network

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// flow is one transfer during one Tick.
type flow struct {
	from, to  *node // from is nil for the origin
	replica   *replica
	available int64
}

func (f flow) crossesLeaves() bool { return f.from == nil || f.from.leaf != f.to.leaf }

// flows lists the downloads whose source has data for them.
func (w *Network) flows() (out []flow) {
	for _, n := range w.active {
		for _, r := range n.copies {
			if r.State != weights.Downloading || n.speed == 0 {
				continue
			}
			f := flow{from: w.byID[r.Source], to: n, replica: r}
			if r.Source == weights.Origin {
				f.from = nil
				f.available = r.Total - r.Bytes
			} else if f.from != nil && f.from.find(r.Digest) != nil {
				f.available = f.from.find(r.Digest).Bytes - r.Bytes
			}
			if f.available > 0 {
				out = append(out, f)
			}
		}
	}
	return out
}

// nodeMbit is the rate of each direction of a node.
func (w *Network) nodeMbit(n *node) float64 {
	mbit := min(float64(w.hardware.LinkMbit)*n.speed, float64(w.hardware.DiskMbit))
	return min(mbit, cmp.Or(float64(n.limit)/weights.BytesPerMbit, mbit))
}

func (w *Network) transfer(now time.Duration) (moved int64) {
	flows := w.flows()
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
		supply := float64(w.hardware.OriginMbit)
		uplinkShares := entering[f.to.leaf]
		if f.from != nil {
			supply = w.nodeMbit(f.from)
			uplinkShares = max(uplinkShares, leaving[f.from.leaf])
		}
		mbit := min(supply/sending[f.from], w.nodeMbit(f.to)/receiving[f.to])
		if f.crossesLeaves() {
			mbit = min(mbit, float64(w.hardware.UplinkMbit)/uplinkShares)
		}
		bytes := min(f.available, int64(mbit*weights.BytesPerMbit*Tick.Seconds()))
		w.receive(now, f, bytes)
		moved += bytes
	}
	return moved
}

func (w *Network) receive(now time.Duration, f flow, bytes int64) {
	r := f.replica
	v := w.versions[f.replica.Digest]
	r.Bytes, r.Received = r.Bytes+bytes, r.Received+bytes
	if f.from == nil {
		v.OriginBytes += bytes
	}
	if r.Bytes == r.Total {
		r.State = weights.Ready
		r.used = now
		f.to.reportAt = 0
		v.Downloads = v.Downloads + 1
		v.Completed = now
	}
}
