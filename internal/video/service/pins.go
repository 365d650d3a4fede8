package service

import (
	"context"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// Pinner fixes the version of a gang's weights, which stays in the registry at least until release.
type Pinner interface {
	Pin(ctx context.Context, spec *gang.Spec, image string) (release func(), err error)
}

// pin leaves the image to the submission of the gang, which reads the template.
func (s *Studio) pin(ctx context.Context, r *video.Record) (release func(), err error) {
	if s.cfg.Pinner == nil {
		return func() {}, nil
	}
	return s.cfg.Pinner.Pin(ctx, &r.Plan.Gang, "")
}

// Pinned counts the unfinished videos of a version.
func (s *Studio) Pinned(ctx context.Context, digest string) (int, error) {
	return read(ctx, s, func(d *video.Desk) (int, error) { return d.Pinned(digest), nil })
}
