package tenantcache

import (
	"context"
	"encoding/json"
	"os"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/allocdir"
)

// Growth measures the caches that are in use, and returns how much each lane has added to them. If several lanes
// share a cache, an addition counts for the one that had started last, because gangs download when they start. No
// lane is charged for what a gang that has ended may have added.
func (s Store) Growth(ctx context.Context) map[string]allocdir.Space {
	growth := make(map[string]allocdir.Space)
	for _, c := range s.list() {
		var held []leaseRecord
		_ = s.locked(func() error { // without the store, there is nothing to measure
			var ended []string
			held, ended = c.leases()
			if len(ended) > 0 {
				c.forgiveGrowth()
			}
			return nil
		})
		if len(held) == 0 {
			continue
		}
		end := allocdir.Measure(ctx, string(c), nil)
		forgiven := c.forgivenSize(end)
		for _, lease := range slices.Backward(held) {
			start := allocdir.Space{Bytes: max(lease.SizeAtStart.Bytes, forgiven.Bytes), Inodes: max(lease.SizeAtStart.Inodes, forgiven.Inodes)}
			growth[lease.Lane] = allocdir.Space{Bytes: max(0, end.Bytes-start.Bytes), Inodes: max(0, end.Inodes-start.Inodes)}
			end = start
		}
	}
	return growth
}

// forgiveGrowth records that the cache may hold additions of a gang that has ended. Measuring is expensive, so the
// size is filled in by the next measurement.
func (c cache) forgiveGrowth() {
	_ = os.WriteFile(c.join(forgivenFile), nil, 0o600) // an empty file needs no free space
}

// forgivenSize returns the size up to which no lane is charged. If that is still unknown, it becomes the current size.
func (c cache) forgivenSize(current allocdir.Space) (size allocdir.Space) {
	content, err := os.ReadFile(c.join(forgivenFile))
	if err != nil || json.Unmarshal(content, &size) == nil {
		return size
	}
	_ = os.WriteFile(c.join(forgivenFile), gang.Encode(current), 0o600) // on a full disk, the next call tries again
	return current
}
