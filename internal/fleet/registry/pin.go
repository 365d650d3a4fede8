package registry

import (
	"cmp"
	"context"
	"errors"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

// Pin fixes the version of a gang's model and, unless image is empty, of its template's image. A model that is not in
// the registry is not pinned. The versions cannot be removed until release is called. Call it once the gang or video
// has been accepted or refused.
func (r *Registry) Pin(ctx context.Context, spec *gang.Spec, image string) (release func(), err error) {
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return nil, err
	}
	if image != "" {
		if err := t.images.ensure(ctx, image); err != nil {
			return nil, err
		}
	}
	pins, err := t.pinModel(spec)
	if err != nil {
		return nil, err
	}
	if image != "" {
		pin, err := t.table.acquire(catalog.ImagePrefix+image, "")
		if err != nil {
			t.table.release(pins)
			return nil, err
		}
		pins = append(pins, pin)
	}
	spec.Pins = pins
	return func() { t.table.release(pins) }, nil
}

func (t *term) pinModel(spec *gang.Spec) (gang.Pins, error) {
	name, version := gang.SplitModel(cmp.Or(spec.Model, spec.Template))
	if spec.Video != "" && version == "" {
		return nil, nil // the video was accepted before the model's first push, so it stays unpinned
	}
	pin, err := t.table.acquire(name, version)
	switch {
	case errors.Is(err, catalog.ErrNotFound) && version == "":
		return nil, nil
	case errors.Is(err, catalog.ErrNotFound):
		return nil, gang.RefuseField("model", "%v", err)
	case err != nil:
		return nil, err
	}
	spec.Model = pin.String() // the model includes the version, because a warm lane serves only one version
	return gang.Pins{pin}, nil
}
