package lifetime

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// review reconciles the store with the state of a run, and schedules its next review.
//
// If the gang has a record, a pending deletion is dropped. Either the deletion was interrupted before it took effect,
// or restoring a Consul snapshot has brought the gang back.
func (s *Service) review(ctx context.Context, r run, references func() (ganginfo.References, error)) error {
	g, err := s.leader.Gang(ctx, r.ID)
	switch {
	case err == nil && g.State.Terminal():
		return s.reviewKept(ctx, &g)
	case err == nil:
		return nil
	case errors.Is(err, blob.ErrDamaged): // the archive's expiry deals with a corrupt record
		return nil
	case !errors.Is(err, gang.ErrNotFound):
		return err
	case r.Deletion == nil: // the gang was deleted, and its deletion has separate tasks
		return nil
	}
	return s.finishDeletion(ctx, r, references)
}

func (s *Service) reviewKept(ctx context.Context, g *ganginfo.Status) error {
	r := runOf(g)
	now := s.now()
	if r.isVideo && !r.hasCheckpointBlock {
		return nil
	}
	if err := addUses(ctx, s.store, r.ID, r.sharedSubjects(now)); err != nil {
		return err
	}
	if r.checkpointsExpired(now) {
		if err := s.releaseSources(ctx, r.ID, r.sources); err != nil {
			return err
		}
		if err := s.dropCheckpoints(ctx, r); err != nil {
			return err
		}
	}
	if !r.isVideo {
		if err := errors.Join(s.measure(ctx, r), s.measureUploads(ctx, r)); err != nil {
			return err
		}
	}
	if at, exists := r.nextReview(now); exists && r.needsTasks() {
		return schedule(ctx, s.store, at, task{Run: &run{ID: r.ID}})
	}
	return nil
}

// reviewRecent reviews each ended gang in Consul that has not been reviewed in this term.
func (s *Service) reviewRecent(ctx context.Context, ended ganginfo.EndedGangs) error {
	s.reviewing.Lock()
	defer s.reviewing.Unlock()
	maps.DeleteFunc(s.reviewed, func(id gang.ID, _ bool) bool { return ended.At[id] == 0 })
	pending := slices.DeleteFunc(slices.Collect(maps.Keys(ended.At)), func(id gang.ID) bool { return s.reviewed[id] })
	var mu sync.Mutex
	return forEach(pending, func(id gang.ID) error {
		if err := s.review(ctx, run{ID: id}, nil); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		s.reviewed[id] = true
		return nil
	})
}

// measure records the size of a run's logs, output and checkpoints.
func (s *Service) measure(ctx context.Context, r run) error {
	var bytes int64
	for _, prefix := range []string{r.logPrefix(), gang.ResultPrefix(r.ID), checkpoint.Prefix(r.ID)} {
		err := s.store.Walk(ctx, prefix, func(o blob.Object) error {
			bytes += o.Bytes
			return nil
		})
		if err != nil {
			return err
		}
	}
	return s.sizes.set(ctx, string(r.ID), r.Tenant, bytes)
}

// measureUploads records the sizes of a run's uploads. Each upload counts once, for the tenant that used it last.
func (s *Service) measureUploads(ctx context.Context, r run) error {
	for _, key := range r.uploads {
		file, err := s.store.Stat(ctx, key)
		if errors.Is(err, blob.ErrNotFound) { // an earlier release has expired the upload
			continue
		}
		if err != nil {
			return err
		}
		if err := s.sizes.set(ctx, digest(key), r.Tenant, file.Bytes); err != nil {
			return err
		}
	}
	return nil
}
