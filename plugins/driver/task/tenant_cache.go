package task

import (
	"context"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/tenantcache"
)

const (
	// sweepInterval is how often the tenants' caches are checked against their limit. After a failure, the next check
	// waits for sweepBackoff.
	sweepInterval = time.Second
	sweepBackoff  = time.Minute
)

func (c nodeConfig) checkTenantCache() error {
	if mib := c.TenantCacheMaxMiB; mib != nil && (*mib < 0 || *mib > maxDiskMiB) {
		return fmt.Errorf("tenant_cache_max_mib: %d is not between 0 and %d", *mib, maxDiskMiB)
	}
	return nil
}

// sweepTenantCaches keeps the tenants' caches within their limit, until ctx ends.
func (d *Driver) sweepTenantCaches(ctx context.Context, c nodeConfig) {
	var janitor tenantcache.Janitor
	if c.TenantCacheMaxMiB != nil {
		janitor.MaxBytes = new(*c.TenantCacheMaxMiB << 20)
	}
	for pause := sweepInterval; retry.Sleep(ctx, pause) == nil; {
		dir := d.disk.Dir()
		if dir == "" {
			continue
		}
		pause = sweepInterval
		if err := janitor.Sweep(ctx, tenantcache.In(dir), c.volume(dir).ForCaches); err != nil {
			d.log.Warn("failed to clean up the tenants' caches", "error", err)
			pause = sweepBackoff
		}
	}
}

// reclaimTenantCaches deletes unused caches until the disk has enough free space.
func (d *Driver) reclaimTenantCaches(c nodeConfig) {
	dir := d.disk.Dir()
	_ = tenantcache.In(dir).Reclaim(c.volume(dir).Short) // sweepTenantCaches tries again, and logs a failure
}
