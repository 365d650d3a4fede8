package lifetime

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/video"
)

// eraseTimeout is how long Delete waits for a run's files to be removed. The scheduled task removes the rest.
const eraseTimeout = 3 * time.Second

// deletion lists the data that remains to be removed after a run's record is deleted.
type deletion struct {
	// KeepFiles preserves the output and checkpoints, and KeepLogs preserves the logs.
	KeepFiles bool `json:"keep_files,omitempty"`
	KeepLogs  bool `json:"keep_logs,omitempty"`
	// Entries are the run's keys in the archive's lists.
	Entries []string  `json:"entries,omitempty"`
	Uploads []string  `json:"uploads,omitempty"`
	Sources []gang.ID `json:"sources,omitempty"`
	Array   gang.ID   `json:"array,omitempty"`
}

func isVideo(id gang.ID) bool {
	_, ok := video.FromGangID(id)
	return ok
}

// Delete removes an ended gang with all its data, or the files of a gang whose record has expired. If tenant is set,
// another tenant's gang is treated as not found. The error wraps gang.ErrNotFound if there is nothing to delete, and
// gang.ErrInUse if the gang is still needed. It may be repeated after any error.
func (s *Service) Delete(ctx context.Context, id gang.ID, tenant string) error {
	r, err := s.deleteRecord(ctx, id, tenant)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, eraseTimeout)
	defer cancel()
	_ = s.erase(ctx, r) // the scheduled task retries, and reports any failure
	return nil
}

func (s *Service) deleteRecord(ctx context.Context, id gang.ID, tenant string) (run, error) {
	g, err := s.leader.Gang(ctx, id)
	switch {
	case errors.Is(err, gang.ErrNotFound) && !isVideo(id):
		return s.deleteUnrecorded(ctx, id, tenant)
	case err != nil:
		return run{}, err
	case tenant != "" && g.Tenant != tenant:
		return run{}, gang.ErrNotFound
	case isVideo(id):
		return run{}, gang.Refuse("it belongs to a video; delete that instead")
	}
	return s.remove(ctx, &g.Record, deletion{})
}

// remove deletes a gang's record, and schedules the removal of its other data, except for the data that d keeps.
func (s *Service) remove(ctx context.Context, record *gang.Record, d deletion) (r run, _ error) {
	err := s.leader.Withdraw(ctx, record, func() error {
		g, err := s.archive.Find(ctx, record.ID)
		if err != nil {
			return err
		}
		r = runOf(&g)
		d.Entries = s.archive.Entries(&g)
		d.Uploads = r.uploads
		d.Sources = r.sources
		if g.Array != nil {
			d.Array = g.Array.ID
		}
		r.Deletion = &d
		if err := schedule(ctx, s.store, s.now().Add(settleTime), task{Run: &r}); err != nil {
			return err
		}
		return s.archive.Remove(ctx, g.ID)
	})
	return r, err
}

// deleteUnrecorded schedules the removal of files whose gang has no record anymore. If their tenant is unknown, only
// an operator can delete them.
func (s *Service) deleteUnrecorded(ctx context.Context, id gang.ID, tenant string) (run, error) {
	owner, err := s.sizes.tenant(ctx, string(id))
	if err != nil {
		return run{}, err
	}
	if tenant != "" && owner != tenant {
		return run{}, gang.ErrNotFound
	}
	hasFiles, err := s.hasFiles(ctx, id)
	if err != nil {
		return run{}, err
	}
	if !hasFiles {
		return run{}, gang.ErrNotFound
	}
	r := run{ID: id, Tenant: owner, Deletion: new(deletion)}
	// Go through Withdraw, which refuses if the gang does have a record in Consul that is only corrupt.
	return r, s.leader.Withdraw(ctx, &gang.Record{ID: id}, func() error {
		return schedule(ctx, s.store, s.now().Add(settleTime), task{Run: &r})
	})
}

// hasFiles reports whether a gang has output, or checkpoints that it saved itself.
func (s *Service) hasFiles(ctx context.Context, id gang.ID) (bool, error) {
	for _, prefix := range []string{gang.ResultPrefix(id), checkpoint.Prefix(id)} {
		if has, err := s.hasObjects(ctx, prefix); err != nil || has {
			return has, err
		}
	}
	return false, nil
}

// erase removes the data of a deleted run that no other gang shares.
func (s *Service) erase(ctx context.Context, r run) error {
	d := r.Deletion
	if err := s.store.Remove(ctx, d.Entries...); err != nil {
		return err
	}
	if !d.KeepLogs {
		if err := s.removeBelow(ctx, r.logPrefix()); err != nil {
			return err
		}
	}
	if !d.KeepFiles {
		if err := s.removeBelow(ctx, gang.ResultPrefix(r.ID)); err != nil {
			return err
		}
		if err := s.store.Remove(ctx, "gangs/"+string(r.ID)+".json"); err != nil {
			return err
		}
	}
	if !d.KeepFiles || r.checkpointsExpired(s.now()) {
		if err := s.dropCheckpoints(ctx, r); err != nil {
			return err
		}
	}
	return s.measure(ctx, r)
}

// finishDeletion erases a run, releases its shared data, and schedules another pass for files that nodes may upload later.
func (s *Service) finishDeletion(ctx context.Context, r run, references func() (ganginfo.References, error)) error {
	d := r.Deletion
	now := s.now()
	if err := s.erase(ctx, r); err != nil {
		return err
	}
	if err := errors.Join(s.releaseUploads(ctx, r.ID, d.Uploads), s.releaseSources(ctx, r.ID, d.Sources)); err != nil {
		return err
	}
	if d.Array != "" {
		refs, err := references()
		if err != nil {
			return err
		}
		if err := s.archive.RemoveHeader(ctx, d.Array, refs.Gangs); err != nil {
			return err
		}
	}
	r.Deletion = &deletion{KeepFiles: d.KeepFiles, KeepLogs: d.KeepLogs}
	if at, exists := r.nextReview(now); exists {
		return schedule(ctx, s.store, at, task{Run: &r})
	}
	return nil
}

func (s *Service) removeBelow(ctx context.Context, prefix string) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(parallelism)
	err := s.store.Walk(groupCtx, prefix, func(o blob.Object) error {
		group.Go(func() error { return s.store.Remove(groupCtx, o.Key) })
		return groupCtx.Err()
	})
	return errors.Join(group.Wait(), err, s.store.Tidy(ctx, prefix))
}
