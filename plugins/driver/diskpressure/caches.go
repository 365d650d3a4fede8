package diskpressure

import (
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/tenantcache"
)

// Short reports whether free bytes or inodes are below the amount that ends disk pressure.
func (v Volume) Short() bool {
	_, short := v.find(func(l level) bool { return l.free < l.recoveryThreshold() })
	return short
}

// ForCaches describes the volume for the limit of the tenants' caches, which applies even if disk pressure is disabled.
func (v Volume) ForCaches() tenantcache.Disk {
	reserves := v.levels()
	levels := Volume{Dir: v.Dir}.levels()
	spare := func(i int) int64 { return max(0, levels[i].free-reserves[i].recoveryThreshold()) }
	return tenantcache.Disk{
		Total: allocdir.Space{Bytes: levels[0].total, Inodes: levels[1].total},
		Spare: allocdir.Space{Bytes: spare(0), Inodes: spare(1)},
	}
}

// addGrowth charges each lane for what it has added to its tenant's cache.
func addGrowth(consumers []*consumer, growth map[string]allocdir.Space) {
	for _, u := range consumers {
		u.used.Bytes += growth[u.lane].Bytes
		u.used.Inodes += growth[u.lane].Inodes
	}
}
