package lifetime

import (
	"context"
	"errors"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// recheckInterval is the delay before checking again on data that only a gang in Consul uses. Such data must be
// polled, because that gang can stop using it without any notification. In contrast, the removal of an entry below
// index/uses/ schedules a task.
const recheckInterval = 15 * time.Minute

// usesFolder returns the folder that has an entry for each run that uses a subject. A subject is the key of an
// upload, or the prefix of a gang's checkpoints.
func usesFolder(subject string) string {
	sum := digest(subject)
	return "index/uses/" + sum[:2] + "/" + sum + "/"
}

func waitingKey(id gang.ID) string { return "index/waiting/" + string(id) }

func addUses(ctx context.Context, store *blob.Store, gangID gang.ID, subjects []string) error {
	keys := make([]string, len(subjects))
	for i, subject := range subjects {
		keys[i] = usesFolder(subject) + string(gangID)
	}
	return store.Mark(ctx, keys...)
}

// releaseUploads ends a run's use of its uploads, and schedules their collection.
func (s *Service) releaseUploads(ctx context.Context, gangID gang.ID, keys []string) error {
	for _, key := range keys {
		if err := s.store.Remove(ctx, usesFolder(key)+string(gangID)); err != nil {
			return err
		}
		if err := schedule(ctx, s.store, s.now(), task{Upload: key}); err != nil {
			return err
		}
	}
	return nil
}

// collectUpload deletes an upload that nothing refers to.
func (s *Service) collectUpload(ctx context.Context, key string, references func() (ganginfo.References, error)) error {
	refs, err := references()
	if err != nil {
		return err
	}
	upgraded := s.upgraded.Load()
	used, err := s.hasObjects(ctx, usesFolder(key))
	if err != nil {
		return err
	}
	if used {
		return s.uploads.CancelCollect(ctx, key)
	}
	if refs.Uploads[key] || !upgraded {
		if err := s.uploads.CancelCollect(ctx, key); err != nil {
			return err
		}
		return schedule(ctx, s.store, s.now().Add(recheckInterval).Truncate(recheckInterval), task{Upload: key})
	}
	deleted, err := s.uploads.Collect(ctx, s.now(), key)
	if err != nil || !deleted { // if a recent upload holds the file, the expiry of that hold schedules another task
		return err
	}
	return s.sizes.set(ctx, digest(key), "", 0)
}

// releaseSources ends a run's use of inherited checkpoints, and resumes the deletions that wait for that.
func (s *Service) releaseSources(ctx context.Context, gangID gang.ID, sources []gang.ID) error {
	for _, source := range sources {
		if err := s.store.Remove(ctx, usesFolder(checkpoint.Prefix(source))+string(gangID)); err != nil {
			return err
		}
		var waiting task
		err := s.store.ReadManifest(ctx, waitingKey(source), &waiting)
		if errors.Is(err, blob.ErrNotFound) || errors.Is(err, blob.ErrDamaged) {
			continue
		}
		if err != nil {
			return err
		}
		if err := schedule(ctx, s.store, s.now(), waiting); err != nil {
			return err
		}
	}
	return nil
}

// dropCheckpoints deletes a run's checkpoints, either immediately or once no other gang can resume from them.
func (s *Service) dropCheckpoints(ctx context.Context, r run) error {
	stored, err := s.hasObjects(ctx, checkpoint.Prefix(r.ID))
	if err != nil || !stored {
		return err
	}
	// Store the task before the checks below. If releaseSources runs concurrently and the checks miss its effect, it
	// will then find the task.
	retryTask := task{Run: &r}
	if err := s.store.Replace(ctx, waitingKey(r.ID), gang.Encode(retryTask), "application/json"); err != nil {
		return err
	}
	inherited, err := s.leader.Inherited(ctx, r.ID)
	if err != nil {
		return err
	}
	used, err := s.hasObjects(ctx, usesFolder(checkpoint.Prefix(r.ID)))
	if err != nil || used {
		return err
	}
	if inherited {
		return schedule(ctx, s.store, s.now().Add(recheckInterval).Truncate(recheckInterval), retryTask)
	}
	if err := s.store.Remove(ctx, waitingKey(r.ID)); err != nil {
		return err
	}
	return checkpoint.Drop(ctx, s.store, r.ID)
}
