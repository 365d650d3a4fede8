package config

import (
	"fmt"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// Bounds of a bandwidth cap, in Mbit/s. Below the lower one, a capped peer would look dead.
const (
	minBandwidthMbit = 10
	maxBandwidthMbit = 10_000_000
)

func (r *agentReader) weights(b *hcl.Block) {
	s := &r.agent.Weights
	found := r.read(b.Body, append(treeAttributes(s),
		attribute{name: "proxy", set: server(&s.Proxy)},
		attribute{name: "mirror", set: server(&s.Mirror)},
	))
	switch {
	case s.Proxy != "" && s.Mirror != "":
		r.diags = append(r.diags, fault("mirror", found.at["mirror"], "Conflicting attributes", "Set either proxy or mirror."))
	case s.Proxy != "" && strings.HasPrefix(r.agent.Blob.URL, "file:"):
		r.diags = append(r.diags, fault("proxy", found.at["proxy"], "Invalid proxy",
			"A file:// blob store has no URLs to proxy: serve its directory over HTTP and set mirror."))
	}
}

// treeAttributes are common to agents and scenarios.
func treeAttributes(s *weights.Settings) []attribute {
	return []attribute{
		{name: "origin_readers", set: numberBetween(&s.OriginReaders, 1, 65_536)},
		{name: "fanout", set: numberBetween(&s.Fanout, 1, 16)},
		{name: "bandwidth_mbit", set: bandwidthCap(&s.BandwidthMbit)},
		{name: "busy_bandwidth_mbit", set: bandwidthCap(&s.BusyBandwidthMbit)},
	}
}

func bandwidthCap(into *int) func(cty.Value) error {
	return func(v cty.Value) error {
		err := numberBetween(into, 0, maxBandwidthMbit)(v)
		if err == nil && *into != 0 && *into < minBandwidthMbit {
			return fmt.Errorf("is %d, but must be at least %d, or 0 for no cap", *into, minBandwidthMbit)
		}
		return err
	}
}
