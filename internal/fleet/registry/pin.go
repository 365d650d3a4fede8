package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"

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
	pins, _, err := t.pinModel(spec)
	if err != nil {
		return nil, err
	}
	if image != "" {
		pin, _, err := t.table.acquire(catalog.ImagePrefix+image, "")
		if err != nil {
			t.table.release(pins)
			return nil, err
		}
		pins = append(pins, pin)
	}
	spec.Pins = pins
	return func() { t.table.release(pins) }, nil
}

// PinVideo is like Pin, for the weights of a new video. If the model has a rollout, PinVideo also says how the rollout
// has routed the video, and holds the version that the video can fall back to.
func (r *Registry) PinVideo(ctx context.Context, spec *gang.Spec) (assignment *catalog.Assignment, release func(), err error) {
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return nil, nil, err
	}
	held, assignment, err := t.pinModel(spec)
	if err != nil {
		return nil, nil, err
	}
	spec.Pins = held
	if assignment != nil && assignment.Fallback != (gang.Pin{}) {
		fallback, _, err := t.table.acquire(assignment.Fallback.Name, assignment.Fallback.Digest)
		if err != nil { // an operator has just promoted the candidate, and removed the other version
			t.table.release(held)
			return nil, nil, fmt.Errorf("the versions of %s are changing: %w", assignment.Fallback.Name, gang.ErrNotNow)
		}
		held = gang.Pins{held[0], fallback}
	}
	return assignment, func() { t.table.release(held) }, nil
}

func (t *term) pinModel(spec *gang.Spec) (gang.Pins, *catalog.Assignment, error) {
	name, version := gang.SplitModel(cmp.Or(spec.Model, spec.Template))
	if spec.Video != "" && version == "" {
		return nil, nil, nil // the video was accepted before the model's first push, so it stays unpinned
	}
	pin, model, err := t.table.acquire(name, version)
	switch {
	case errors.Is(err, catalog.ErrNotFound) && version == "":
		return nil, nil, nil
	case errors.Is(err, catalog.ErrNotFound):
		return nil, nil, gang.RefuseField("model", "%v", err)
	case err != nil:
		return nil, nil, err
	}
	spec.Model = pin.String() // the model includes the version, because a warm lane serves only one version
	return gang.Pins{pin}, model.Assign(pin.Digest, version != ""), nil
}
