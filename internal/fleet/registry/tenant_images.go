package registry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

const (
	// imageRetention is how long a tenant's image outlives its last use.
	imageRetention = 14 * 24 * time.Hour
	// usePrecision is how often a use is recorded in Consul, and how often images expire.
	usePrecision = time.Hour
)

// TenantImages reads OCI registries for tenants. Errors that a retry cannot fix are *gang.RefusedError.
type TenantImages interface {
	// ResolveFor returns the image's OCI digest.
	ResolveFor(ctx context.Context, pull catalog.Pull) (string, error)
	// ConvertFor builds catalog.ImageFile and catalog.ImageConfigFile in a directory that exists until use returns.
	ConvertFor(ctx context.Context, pull catalog.Pull, use func(dir string) error) error
}

// PinImages pins the images that the gangs name themselves, after Pin. The caller has checked policy.
// The error wraps catalog.ErrConverting while a conversion continues in the background.
func (r *Registry) PinImages(ctx context.Context, specs []gang.Spec, rules policy.Rules) (release func(), err error) {
	t, err := r.leading(ctx)
	if err != nil {
		return nil, err
	}
	pulls := make(map[int]catalog.Pull)
	for i := range specs {
		if ref, named := specs[i].OwnImage(); named {
			pulls[i] = catalog.Pull{Tenant: specs[i].Tenant, Ref: ref, Auth: specs[i].Overrides.ImageAuth, Policy: rules.Tenant(specs[i].Tenant).Images}
			// A client that polls must not use up the OCI registry's rate limit.
			if err := t.conversions.await(ctx, pulls[i]); err != nil {
				return nil, nameRefused(specs[i].Name, err)
			}
		}
	}
	var held gang.Pins
	found := make(map[pullKey]pinnedImage)
	for i := range specs {
		pull, named := pulls[i]
		if !named {
			continue
		}
		image, repeated := found[keyOf(pull)]
		if !repeated {
			if image, err = t.tenantImages.pin(ctx, pull, rules.Tenant(pull.Tenant).SubmissionsPerMinute); err != nil {
				t.table.release(held)
				return nil, nameRefused(specs[i].Name, err)
			}
			found[keyOf(pull)], held = image, append(held, image.pin)
		}
		specs[i].PinOwnImage(image.pin, image.digest)
	}
	return func() { t.table.release(held) }, nil
}

func nameRefused(name string, err error) error {
	if refused, ok := errors.AsType[*gang.RefusedError](err); ok {
		return gang.NameRefused(name, new(*refused)) // requests share a conversion's error
	}
	return err
}

// pinnedImage is a held version with its OCI digest.
type pinnedImage struct {
	pin    gang.Pin
	digest string
}

// tenantImages keeps each tenant's stored images within its limit.
type tenantImages struct {
	cfg         Config
	table       *table
	conversions *conversions
	// remove is Registry.Remove, which refuses a version in use.
	remove func(ctx context.Context, name, version string) error
}

// pin resolves a tag again, and converts the image unless the tenant has it. A digest that the
// tenant has needs neither the OCI registry nor credentials.
func (ti *tenantImages) pin(ctx context.Context, pull catalog.Pull, submissionsPerMinute int) (pinnedImage, error) {
	key := keyOf(pull)
	if _, stored := ti.table.tenantImage(pull); !stored {
		if err := ti.conversions.limits.lookUp(time.Now(), pull.Tenant, submissionsPerMinute); err != nil {
			return pinnedImage{}, err
		}
		digest, err := ti.cfg.TenantImages.ResolveFor(ctx, pull)
		if err != nil {
			return pinnedImage{}, importError(pull.Ref.String(), err)
		}
		pull.Ref.Digest = digest
	}
	v, stored := ti.table.tenantImage(pull)
	if !stored {
		job, err := ti.conversions.start(key, pull, func(pending int) error { return ti.makeRoom(ctx, pull, pending) })
		if err == nil {
			err = job.wait(ctx)
		}
		if err != nil {
			return pinnedImage{}, err
		}
		v, stored = ti.table.tenantImage(pull)
	}
	if stored {
		if err := ti.recordUse(storedImage{pull.Name(), v}); err != nil && !errors.Is(err, catalog.ErrNotFound) {
			return pinnedImage{}, err
		}
		if pin, err := ti.table.acquire(pull.Name(), v.Digest); !errors.Is(err, catalog.ErrNotFound) {
			return pinnedImage{pin, pull.Ref.Digest}, err
		}
	}
	return pinnedImage{}, fmt.Errorf("image %s has just been replaced or removed: %w", key.reference, gang.ErrNotNow)
}

// tenantImage returns the tenant's conversion of a reference that has a digest.
func (t *table) tenantImage(pull catalog.Pull) (catalog.Version, bool) {
	m, _ := t.get(pull.Name())
	for _, v := range m.Versions {
		if v.Source == pull.Ref.String() {
			return v, true
		}
	}
	return catalog.Version{}, false
}

// storedImage is a version with its name.
type storedImage struct {
	name string
	catalog.Version
}

func (s storedImage) lastUse() time.Time { return time.UnixMilli(max(s.Pushed, s.Used)) }

// list returns the images of the tenants that match, least recently used first.
func (ti *tenantImages) list(match func(tenant string) bool) (images []storedImage) {
	for _, m := range ti.table.list() {
		if owner := m.Owner(); owner != "" && match(owner) {
			for _, v := range m.Versions {
				images = append(images, storedImage{m.Name, v})
			}
		}
	}
	slices.SortStableFunc(images, func(a, b storedImage) int { return a.lastUse().Compare(b.lastUse()) })
	return images
}

func (ti *tenantImages) recordUse(image storedImage) error {
	if time.Since(image.lastUse()) < usePrecision {
		return nil
	}
	return ti.table.update(image.name, func(m *catalog.Model) error {
		m.MarkUsed(image.Digest, time.Now().UnixMilli())
		return nil
	})
}

// makeRoom removes unused images until one more fits beside the tenant's pending conversions.
func (ti *tenantImages) makeRoom(ctx context.Context, pull catalog.Pull, pending int) error {
	images := ti.list(func(tenant string) bool { return tenant == pull.Tenant })
	excess := len(images) + pending + 1 - pull.Policy.Count()
	for _, image := range images {
		if excess <= 0 {
			break
		}
		switch err := ti.remove(ctx, image.name, image.Digest); {
		case err == nil || errors.Is(err, catalog.ErrNotFound):
			excess--
		case !errors.Is(err, catalog.ErrInUse):
			return err
		}
	}
	if excess > 0 {
		return policy.OverLimit.Refuse("image", "tenant %q may store %d images, and all are in use or being converted; wait for a gang to end, or %s",
			pull.Tenant, pull.Policy.Count(), policy.Remedy("max_images", "tenant", pull.Tenant))
	}
	return nil
}

// run removes expired images until ctx ends.
func (ti *tenantImages) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(usePrecision):
		}
		for _, image := range ti.list(func(string) bool { return true }) {
			if err := ti.expire(ctx, image); err != nil && ctx.Err() == nil {
				ti.cfg.Log.Warn("failed to expire a tenant's image", "name", image.name, "error", err, "retry_in", usePrecision)
			}
		}
	}
}

// expire counts an unfinished gang as a use, so that a long run can still be rerun afterwards.
func (ti *tenantImages) expire(ctx context.Context, image storedImage) error {
	usage, err := ti.cfg.Cluster.Usage(ctx, image.Digest)
	switch {
	case err != nil:
		return err
	case usage.Gangs > 0:
		return ti.recordUse(image)
	case time.Since(image.lastUse()) > imageRetention:
		return ti.remove(ctx, image.name, image.Digest)
	}
	return nil
}

// importError marks a failure that a retry may fix.
func importError(image string, err error) error {
	if err == nil || errors.As(err, new(*gang.RefusedError)) {
		return err
	}
	return fmt.Errorf("import image %s: %v: %w", image, err, gang.ErrNotNow)
}
