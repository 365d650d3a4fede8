package config

import (
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/fleet/weights"
)

// ScenarioWeights describes the models that simulated nodes must have on disk.
type ScenarioWeights struct {
	Settings weights.Settings
	Hardware Hardware
	Models   []StoredModel
}

// Hardware holds the limits on simulated downloads. Rates are in Mbit/s for each direction.
type Hardware struct {
	// UplinkMbit is shared by the nodes of one domain of the narrowest level.
	LinkMbit, UplinkMbit, DiskMbit, OriginMbit int
	CacheMiB                                   int
}

// DefaultHardware returns 25 Gbit/s links, a disk of 2 GB/s, and a cache of 1 TiB.
func DefaultHardware() Hardware {
	return Hardware{LinkMbit: 25_000, UplinkMbit: 100_000, DiskMbit: 16_000, OriginMbit: 100_000, CacheMiB: 1 << 20}
}

// CacheBytes returns the size of each node's cache.
func (h Hardware) CacheBytes() int64 { return int64(h.CacheMiB) << 20 }

// StoredModel is a model in the simulated registry.
type StoredModel struct {
	Name    string
	SizeMiB int
	// Cached puts the model on the disks of the initial nodes.
	Cached bool
	// PrefetchAt, if set, is when all nodes start to download the model.
	PrefetchAt *time.Duration
}

func (r *scenarioReader) weights(b *hcl.Block) {
	w := &ScenarioWeights{Settings: weights.DefaultSettings(), Hardware: DefaultHardware()}
	r.scenario.Weights = w
	rate := func(into *int) decode.Setter { return intBetween(into, minBandwidthMbit, maxBandwidthMbit) }
	h := &w.Hardware
	r.read(b.Body, append(distributionAttributes(&w.Settings),
		attribute{name: "link_mbit", set: rate(&h.LinkMbit), def: "25000",
			doc: "The bandwidth of each node's network link in each direction, in Mbit/s."},
		attribute{name: "uplink_mbit", set: rate(&h.UplinkMbit), def: "100000",
			doc: "The bandwidth that the nodes of one domain of the narrowest level share, in Mbit/s."},
		attribute{name: "disk_mbit", set: rate(&h.DiskMbit), def: "16000", doc: "The bandwidth of each node's disk, in Mbit/s."},
		attribute{name: "origin_mbit", set: rate(&h.OriginMbit), def: "100000", doc: "The bandwidth of the blob store, in Mbit/s."},
		attribute{name: "cache", set: size(&h.CacheMiB), def: `"1024GiB"`, doc: "The size of each node's weights cache."},
	), blockSchema{kind: "model", label: "name", read: r.storedModel,
		doc: "Registers a model that nodes must have on disk. Unless it is cached or prefetched, they download it on demand."})
}

func (r *scenarioReader) storedModel(b *hcl.Block) {
	w := r.scenario.Weights
	m := StoredModel{Name: b.Labels[0]}
	if !r.declareName("stored model", m.Name, b.LabelRanges[0]) {
		return
	}
	var at time.Duration
	found := r.read(b.Body, []attribute{
		{name: "size", required: true, set: size(&m.SizeMiB), doc: "The size of its files, which must fit the cache."},
		{name: "cached", set: boolean(&m.Cached), def: "false", doc: "Puts it on the disks of the initial nodes."},
		{name: "prefetch_at", set: duration(&at), doc: "The time at which all nodes start to download it."},
	})
	if _, given := found.at["prefetch_at"]; given {
		m.PrefetchAt = &at
	}
	freeMiB := w.Hardware.CacheMiB
	for _, other := range w.Models {
		if m.Cached && other.Cached {
			freeMiB -= other.SizeMiB
		}
	}
	if where, given := found.at["size"]; given && !found.invalid["size"] && (m.SizeMiB < 1 || m.SizeMiB > freeMiB) {
		r.errorf("size", where, "size must be between 1MiB and the %dMiB that the cache has room for.", freeMiB)
	}
	w.Models = append(w.Models, m)
}
