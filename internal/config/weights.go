package config

import (
	"fmt"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/fleet/weights"
)

// These are the bounds of a bandwidth cap, in Mbit/s. Below the lower one, a capped peer would be so slow that it
// appears to have failed.
const (
	minBandwidthMbit = 10
	maxBandwidthMbit = 10_000_000
)

func (r *agentReader) weights(b *hcl.Block) {
	s := &r.agent.Weights
	found := r.read(b.Body, append(distributionAttributes(s),
		attribute{name: "proxy", set: decode.Into(&s.Proxy, serverURL),
			doc: "The URL of a forward proxy through which every node requests presigned blob store URLs, instead of reading from peers. " +
				"It can cache an HTTPS store only by intercepting TLS. It excludes `mirror` and a `file://` store."},
		attribute{name: "mirror", set: decode.Into(&s.Mirror, serverURL),
			doc: "The URL of a caching reverse proxy that every node reads instead of its peers. It must pass on the `Host` header. For " +
				"a `file://` store, it is a web server for that directory, which must serve only `weights/`."},
	))
	switch {
	case s.Proxy != "" && s.Mirror != "":
		r.diags = append(r.diags, newDiagnostic("mirror", found.at["mirror"], "Conflicting attributes", "Set either proxy or mirror."))
	case s.Proxy != "" && strings.HasPrefix(r.agent.Blob.URL, "file:"):
		r.diags = append(r.diags, newDiagnostic("proxy", found.at["proxy"], "Invalid proxy",
			"A file:// blob store has no URLs to proxy: serve its directory over HTTP and set mirror."))
	}
}

// distributionAttributes returns the attributes of the weights block that agents and scenarios share.
func distributionAttributes(s *weights.Settings) []attribute {
	return []attribute{
		{name: "origin_readers", set: intBetween(&s.OriginReaders, 1, 65_536), def: "4",
			doc: "The maximum number of downloads that read the blob store at once, over all versions."},
		{name: "fanout", set: intBetween(&s.Fanout, 1, 16), def: "2", doc: "The maximum number of peers to which a node sends one version."},
		{name: "bandwidth_mbit", set: decode.Into(&s.BandwidthMbit, bandwidthCap), def: "0",
			doc: "The cap on each node's transfers in each direction, in Mbit/s. It is at least 10, or 0 for no cap."},
		{name: "busy_bandwidth_mbit", set: decode.Into(&s.BusyBandwidthMbit, bandwidthCap), def: "10000",
			doc: "A further cap that applies while the node runs a gang, in Mbit/s. It is at least 10, or 0 for none."},
	}
}

var bandwidthCap = decode.Where(decode.Between(decode.Int, 0, maxBandwidthMbit), func(n int) bool { return n == 0 || n >= minBandwidthMbit },
	fmt.Sprintf("is %%d, but must be at least %d, or 0 for no cap", minBandwidthMbit))
