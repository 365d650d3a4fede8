package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/image"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// PinImages pins the images that the gangs specify themselves. Call it after Pin, and after checking policy. The
// error wraps catalog.ErrConverting while an import continues in the background.
func (r *Registry) PinImages(ctx context.Context, specs []gang.Spec, rules policy.Rules) (release func(), err error) {
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return nil, err
	}
	pulls := make(map[int]catalog.Pull)
	for i := range specs {
		if ref, named := specs[i].OwnImage(); named {
			if specs[i].Tenant == "" { // without a tenant, the gang would get the operator's credentials
				return nil, gang.RefuseField("tenant", "is required with image")
			}
			pulls[i] = catalog.Pull{Tenant: specs[i].Tenant, Ref: ref, Auth: specs[i].Overrides.ImageAuth, Policy: rules.Tenant(specs[i].Tenant).Images}
			// Return the state of a running import without a new lookup, so that a client that polls does not use up
			// the OCI registry's rate limit.
			if err := t.images.imports.await(ctx, pulls[i]); err != nil {
				return nil, withGangName(specs[i].Name, err)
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
			image, err = t.images.pin(ctx, pull, rules.Tenant(pull.Tenant).SubmissionsPerMinute)
			if err != nil {
				if errors.Is(err, catalog.ErrConverting) { // mark the submission's other images as used, so that the import evicts them last
					for _, other := range found {
						_ = t.images.quota.recordUse(other.storedImage, 0) // a failure only changes the order of eviction
					}
				}
				t.table.release(held)
				return nil, withGangName(specs[i].Name, err)
			}
			found[keyOf(pull)] = image
			held = append(held, image.pin)
		}
		specs[i].PinOwnImage(image.pin, image.OCIDigest())
		specs[i].ImageWarning = image.warning
	}
	return func() { t.table.release(held) }, nil
}

// withGangName adds a gang's name to err if it is a refusal.
func withGangName(name string, err error) error {
	if refused, ok := errors.AsType[*gang.RefusedError](err); ok {
		return gang.NameRefused(name, new(*refused)) // copy the error, because requests share it
	}
	return err
}

// pinnedImage is an image version that is held against removal.
type pinnedImage struct {
	storedImage
	pin     gang.Pin
	warning string
}

// pin resolves and holds a tenant's image. While its registry is unavailable, a tag resolves to the image that it
// last pointed to.
func (importer *imageImporter) pin(ctx context.Context, pull catalog.Pull, submissionsPerMinute int) (p pinnedImage, err error) {
	if _, stored := importer.table.reusableImage(pull, pull.Ref.Digest); !stored {
		if err := importer.limits.chargeLookup(time.Now(), pull.Tenant, submissionsPerMinute); err != nil {
			return p, err
		}
	}
	p.name = pull.Name()
	p.Version, err = importer.fetch(ctx, pull)
	if last, stored := importer.table.reusableImage(pull, pull.Ref.Tag); stored && pull.Ref.Digest == "" {
		if errors.Is(err, image.ErrUnavailable) && ctx.Err() == nil {
			cause := strings.TrimSuffix(err.Error(), ": "+gang.ErrNotNow.Error())
			p.Version = last
			p.warning = fmt.Sprintf("using the stored image %.19s, which may be out of date: %s", last.OCIDigest(), cause)
			err = nil
		} else if errors.As(err, new(*gang.RefusedError)) { // drop the tag's alias, so that a later outage does not fall back to the refused image
			err = cmp.Or(importer.table.update(p.name, func(m *catalog.Model) error { m.SetAlias(pull.Ref.Tag, ""); return nil }), err)
		}
	}
	if err == nil {
		err = importer.quota.recordUse(p.storedImage, usePrecision)
	}
	if err == nil {
		p.pin, _, err = importer.table.acquire(p.name, p.Digest)
	}
	if errors.Is(err, catalog.ErrNotFound) {
		err = removedError(pull)
	}
	return p, err
}
