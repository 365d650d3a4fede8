package registry

import (
	"cmp"
	"context"
	"errors"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

// Peek is like Pin, but has no side effects: it imports no image, holds no version, and does not count toward a
// rollout. An image that has not been imported gets a pin without a digest.
func (r *Registry) Peek(ctx context.Context, spec *gang.Spec, image string) error {
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return err
	}
	name, version := gang.SplitModel(cmp.Or(spec.Model, spec.Template))
	switch pin, err := t.table.peek(name, version); {
	case err == nil:
		spec.Model = pin.String()
		spec.Pins = gang.Pins{pin}
	case !errors.Is(err, catalog.ErrNotFound):
		return err
	case version != "":
		return gang.RefuseField("model", "%v", err)
	}
	if ref, named := spec.OwnImage(); named {
		var pin gang.Pin // stays empty for a tag, which Peek does not resolve
		pull := catalog.Pull{Tenant: spec.Tenant, Ref: ref}
		if v, stored := t.table.image(pull, ref.Digest); stored {
			pin, _ = t.table.peek(pull.Name(), v.Digest)
		}
		spec.Pins = append(spec.Pins, pin)
	}
	if image != "" {
		pin, _ := t.table.peek(catalog.ImagePrefix+image, "")
		spec.Pins = append(spec.Pins, pin)
	}
	return nil
}

func (t *table) peek(name, version string) (gang.Pin, error) {
	m, err := t.get(name)
	if err != nil {
		return gang.Pin{}, err
	}
	digest, err := m.Find(cmp.Or(version, m.Current))
	if err != nil {
		return gang.Pin{}, err
	}
	return m.Pin(digest), nil
}
