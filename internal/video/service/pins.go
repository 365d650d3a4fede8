package service

import (
	"context"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// Pinner pins a video's gang to a version of its weights. That version, and any fallback, stays in the registry at
// least until release is called. The assignment is nil if the weights have no rollout.
type Pinner interface {
	PinVideo(ctx context.Context, spec *gang.Spec) (assignment *catalog.Assignment, release func(), err error)
}

// pin pins the video's weights. The container image is pinned later, when the gang is submitted and its template is read.
func (s *Service) pin(ctx context.Context, r *video.Record) (release func(), err error) {
	if s.cfg.Pinner == nil {
		return func() {}, nil
	}
	assignment, release, err := s.cfg.Pinner.PinVideo(ctx, &r.Plan.Gang)
	if assignment != nil {
		r.Rollout = &video.Rollout{Assignment: *assignment}
	}
	return release, err
}

// Pinned counts the unfinished videos that use the weights with the given digest.
func (s *Service) Pinned(ctx context.Context, digest string) (int, error) {
	return read(ctx, s, func(m *video.StateMachine) (int, error) { return m.Pinned(digest), nil })
}
