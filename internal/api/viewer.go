package api

import (
	"context"

	"github.com/gangd/gangd/internal/gang"
)

// viewerQueue shows every gang without its tenant's content. Lists contain no
// specifications, and the route table keeps viewers from the methods that write.
type viewerQueue struct{ Queue }

// Gang implements Queue.
func (q viewerQueue) Gang(ctx context.Context, id gang.ID) (gang.Status, error) {
	g, err := q.Queue.Gang(ctx, id)
	return withoutContent(g), err
}

// Outlook implements Queue.
func (q viewerQueue) Outlook(ctx context.Context, id gang.ID) (gang.Outlook, error) {
	out, err := q.Queue.Outlook(ctx, id)
	out.Status = withoutContent(out.Status)
	return out, err
}

// Watch implements Queue.
func (q viewerQueue) Watch(ctx context.Context, id gang.ID) (<-chan gang.Status, error) {
	changes, err := q.Queue.Watch(ctx, id)
	if err != nil {
		return nil, err
	}
	return redactStream(ctx, changes, func(_ context.Context, g gang.Status) (gang.Status, error) {
		return withoutContent(g), nil
	}), nil
}

// withoutContent removes the parts of a specification that can hold prompts or secrets, or name a private image.
func withoutContent(g gang.Status) gang.Status {
	if g.Spec != nil {
		spec := *g.Spec // shared with the coordinator
		spec.Params, spec.Inputs, spec.Overrides = nil, nil, nil
		spec.Pins, spec.ImageWarning = spec.Pins.Public(), ""
		g.Spec = &spec
	}
	return g
}
