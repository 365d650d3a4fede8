package link

import (
	"context"
	"strings"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// Limits on a cache report, which the leader keeps in memory and uses in calculations.
const (
	maxCopies     = 2 * weights.MaxVersions
	maxErrorBytes = 512
	maxCacheBytes = 1 << 50
)

// Cache is the driver plugin's weights cache. No method may block.
type Cache interface {
	// Report returns nil until there is something to report.
	Report() *weights.Report
	Changed() <-chan struct{}
	SetOrder(weights.Order)
}

// noCache is the Cache of a Node that has none.
type noCache struct{}

func (noCache) Report() *weights.Report  { return nil }
func (noCache) Changed() <-chan struct{} { return nil }
func (noCache) SetOrder(weights.Order)   {}

// CacheReported is the state of the weights cache on the host with these GPUs.
type CacheReported struct {
	UUIDs  []string
	Report weights.Report
}

func (CacheReported) event() {}

// OrderDownloads sends an order to the driver plugin of the host with this GPU, replacing one
// that has not been sent yet. It reports false if the plugin is not connected.
func (s *Server) OrderDownloads(uuid string, o weights.Order) bool {
	message := encodeOrder(o)
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.hosts.byUUID[uuid]
	if h == nil || h.driver == nil || !s.leader.Self {
		return false
	}
	select {
	case <-h.driver.downloads:
	default:
	}
	h.driver.downloads <- &linkpb.NodeOrder{Order: &linkpb.NodeOrder_Downloads{Downloads: message}}
	return true
}

func (s *Server) observeCacheReport(h *host, stream *driverStream, uuids []string, m *linkpb.CacheReport) {
	if m != nil {
		s.observeDriver(h, stream, CacheReported{uuids, decodeReport(m)})
	}
}

// truncate cuts s to a length in bytes. It also makes the text valid UTF-8, without which a message cannot be encoded.
func truncate(s string, bytes int) string { return strings.ToValidUTF8(s[:min(len(s), bytes)], "") }

func boundedSize(bytes int64) int64 { return min(max(bytes, 0), maxCacheBytes) }

func encodeReport(r *weights.Report) *linkpb.CacheReport {
	if r == nil {
		return nil
	}
	m := &linkpb.CacheReport{Address: r.Address, Certificate: r.Certificate, Secret: r.Secret, CapacityBytes: r.CapacityBytes}
	for _, c := range r.Copies {
		m.Copies = append(m.Copies, &linkpb.CachedCopy{
			Digest: c.Digest, State: string(c.State), Bytes: c.Bytes, Total: c.Total, Received: c.Received, UnpackBytes: c.UnpackBytes, UnpackTotal: c.UnpackTotal,
			Source: c.Source, Assignment: c.Assignment, Verified: c.Verified,
			FaultCode: string(c.Fault.Code), FaultMessage: truncate(c.Fault.Message, maxErrorBytes),
		})
	}
	return m
}

func decodeReport(m *linkpb.CacheReport) weights.Report {
	id := func(s string) string { return strings.Clone(truncate(s, maxIDBytes)) }
	r := weights.Report{Address: id(m.Address), Certificate: id(m.Certificate), Secret: id(m.Secret), CapacityBytes: boundedSize(m.CapacityBytes)}
	for _, c := range m.Copies[:min(len(m.Copies), maxCopies)] {
		if !weights.IsSum(c.Digest) {
			continue
		}
		r.Copies = append(r.Copies, weights.Copy{
			Digest: c.Digest, State: weights.State(id(c.State)),
			Bytes: boundedSize(c.Bytes), Total: boundedSize(c.Total), Received: boundedSize(c.Received),
			UnpackBytes: boundedSize(c.UnpackBytes), UnpackTotal: boundedSize(c.UnpackTotal),
			Source: id(c.Source), Assignment: c.Assignment, Verified: c.Verified,
			Fault: weights.Fault{Code: weights.FaultCode(id(c.FaultCode)), Message: truncate(c.FaultMessage, maxErrorBytes)},
		})
	}
	return r
}

func encodeOrder(o weights.Order) *linkpb.Downloads {
	m := &linkpb.Downloads{BlobUrl: o.BlobURL, Proxy: o.Proxy, Mirror: o.Mirror, BytesPerSecond: o.BytesPerSecond}
	for _, f := range o.Fetches {
		m.Fetches = append(m.Fetches, &linkpb.Fetch{
			Digest: f.Digest, Assignment: f.Assignment, Verify: f.Verify, Keep: f.Keep,
			Source: f.Source.Node, Address: f.Source.Address, Certificate: f.Source.Certificate, Ticket: f.Source.Ticket,
		})
	}
	return m
}

func decodeOrder(m *linkpb.Downloads) weights.Order {
	o := weights.Order{BlobURL: m.BlobUrl, Proxy: m.Proxy, Mirror: m.Mirror, BytesPerSecond: m.BytesPerSecond}
	for _, f := range m.Fetches {
		o.Fetches = append(o.Fetches, weights.Fetch{
			Digest: f.Digest, Assignment: f.Assignment, Verify: f.Verify, Keep: f.Keep,
			Source: weights.Source{Node: f.Source, Address: f.Address, Certificate: f.Certificate, Ticket: f.Ticket},
		})
	}
	return o
}

// deliverDownloads returns an order handler that passes download orders to a cache. They carry no fence: an order
// from a deposed leader can only fetch verified data, and the next report makes the current leader replace it.
func deliverDownloads(cache Cache) func(context.Context, *linkpb.NodeOrder) {
	return func(_ context.Context, order *linkpb.NodeOrder) {
		if m := order.GetDownloads(); m != nil {
			cache.SetOrder(decodeOrder(m))
		}
	}
}
