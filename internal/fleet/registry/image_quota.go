package registry

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/policy"
)

const (
	// imageRetention is how long a tenant's image is kept after its last use.
	imageRetention = 14 * 24 * time.Hour
	// usePrecision is how often the use of an image is recorded in Consul, and how often expired images are removed.
	usePrecision = time.Hour
)

// imageQuota keeps each tenant's stored images within its limit.
type imageQuota struct {
	cfg     Config
	table   *table
	removed chan struct{} // a send starts garbage collection
}

// storedImage is a version with its name.
type storedImage struct {
	name string
	catalog.Version
}

func (s storedImage) lastUse() time.Time { return time.UnixMilli(max(s.Pushed, s.Used)) }

// list returns the images of the tenants that match, least recently used first.
func (q *imageQuota) list(match func(tenant string) bool) (images []storedImage) {
	for _, m := range q.table.list() {
		if owner := m.Owner(); owner != "" && match(owner) {
			for _, v := range m.Versions {
				images = append(images, storedImage{m.Name, v})
			}
		}
	}
	slices.SortStableFunc(images, func(a, b storedImage) int { return a.lastUse().Compare(b.lastUse()) })
	return images
}

// recordUse stores the current time as the image's last use, unless the stored time is less than precision old.
func (q *imageQuota) recordUse(image storedImage, precision time.Duration) error {
	if time.Since(image.lastUse()) < precision {
		return nil
	}
	return q.table.update(image.name, func(m *catalog.Model) error {
		m.MarkUsed(image.Digest, time.Now().UnixMilli())
		return nil
	})
}

func (q *imageQuota) remove(ctx context.Context, image storedImage) error {
	return q.table.remove(image.name, image.Digest, func(pins gang.Pins) error { return checkUnused(ctx, q.cfg.Cluster, pins) })
}

// checkQuota refuses an import that could not be stored. It predicts whether evictFor would fail after the tenant's
// pending imports have finished.
func (q *imageQuota) checkQuota(ctx context.Context, pull catalog.Pull, pending int) error {
	return q.makeSpace(pull, pending, func(image storedImage) error {
		pin, err := q.table.peek(image.name, image.Digest)
		if err != nil {
			return err
		} else if q.table.isAccepting(pin) {
			return catalog.ErrInUse
		}
		return checkUnused(ctx, q.cfg.Cluster, gang.Pins{pin})
	})
}

// evictFor removes unused images until one more fits. The caller starts garbage collection.
func (q *imageQuota) evictFor(ctx context.Context, pull catalog.Pull) error {
	return q.makeSpace(pull, 0, func(image storedImage) error { return q.remove(ctx, image) })
}

// makeSpace calls evict for the tenant's images, least recently used first, until the pending imports and one more
// fit within the limit.
func (q *imageQuota) makeSpace(pull catalog.Pull, pending int, evict func(storedImage) error) error {
	if pull.Tenant == "" {
		return nil
	}
	images := q.list(func(tenant string) bool { return tenant == pull.Tenant })
	excess := len(images) + pending + 1 - pull.Policy.Count()
	for _, image := range images {
		if excess <= 0 {
			break
		}
		switch err := evict(image); {
		case err == nil || errors.Is(err, catalog.ErrNotFound):
			excess--
		case !errors.Is(err, catalog.ErrInUse):
			return err
		}
	}
	if excess > 0 {
		return policy.OverLimit.Refuse("image", "tenant %q may store %d images, and all are in use or being imported; wait for a gang to end, or %s",
			pull.Tenant, pull.Policy.Count(), policy.Remedy("max_images", "tenant", pull.Tenant))
	}
	return nil
}

// run removes expired images until ctx ends.
func (q *imageQuota) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(usePrecision):
		}
		for _, image := range q.list(func(string) bool { return true }) {
			if err := q.expire(ctx, image); err != nil && ctx.Err() == nil {
				q.cfg.Log.Warn("failed to expire a tenant's image", "name", image.name, "error", err, "retry_in", usePrecision)
			}
		}
	}
}

// expire removes an image that has not been used for imageRetention. An unfinished gang counts as a use, so that a
// long run can still be rerun afterwards.
func (q *imageQuota) expire(ctx context.Context, image storedImage) error {
	usage, err := q.cfg.Cluster.Usage(ctx, image.Digest)
	switch {
	case err != nil:
		return err
	case usage.Gangs > 0:
		return q.recordUse(image, usePrecision)
	case time.Since(image.lastUse()) > imageRetention:
		defer mailbox.Notify(q.removed)
		return q.remove(ctx, image)
	}
	return nil
}
