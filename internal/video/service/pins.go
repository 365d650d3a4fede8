package service

import (
	"context"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// Pinner pins a gang to a version of its weights. That version stays in the registry at least until release is called.
type Pinner interface {
	Pin(ctx context.Context, spec *gang.Spec, image string) (release func(), err error)
}

// pin pins the video's weights. The container image is pinned later, when the gang is submitted and its template is read.
func (s *Service) pin(ctx context.Context, r *video.Record) (release func(), err error) {
	if s.cfg.Pinner == nil {
		return func() {}, nil
	}
	return s.cfg.Pinner.Pin(ctx, &r.Plan.Gang, "")
}

// Pinned counts the unfinished videos that use the weights with the given digest.
func (s *Service) Pinned(ctx context.Context, digest string) (int, error) {
	return read(ctx, s, func(m *video.StateMachine) (int, error) { return m.Pinned(digest), nil })
}
