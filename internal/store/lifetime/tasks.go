package lifetime

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	dueFolder = "index/due/"
	// dueLayout makes keys sort by time.
	dueLayout    = "2006-01-02T15/04-05.000"
	tasksPerPage = 500
)

// task is work that is scheduled for a later time. Exactly one of its fields is set. Tasks are idempotent.
type task struct {
	// Run is the run to review.
	Run *run `json:"run,omitempty"`
	// Upload is the key of a file to delete if it is unused.
	Upload string `json:"upload,omitempty"`
}

// name returns an identifier that is the same for equivalent tasks.
func (t task) name() string {
	switch {
	case t.Run == nil:
		return "upload." + digest(t.Upload)
	case t.Run.Deletion != nil:
		return "delete." + string(t.Run.ID)
	}
	return "review." + string(t.Run.ID)
}

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:12])
}

// schedule stores a task to run at the given time, and returns once it is durable.
func schedule(ctx context.Context, store *blob.Store, at time.Time, t task) error {
	err := store.Publish(ctx, dueFolder+at.UTC().Format(dueLayout)+"."+t.name(), t)
	if errors.Is(err, blob.ErrAlreadyPublished) {
		return nil
	}
	return err
}

// runDueTasks runs the tasks that are due. A task that fails is retried by the next call.
func (s *Service) runDueTasks(ctx context.Context) (lastErr error) {
	for from := ""; ; {
		// Read the clock before the references. They then include every gang that has taken over an upload from a run
		// whose deletion is due.
		now := s.now().UTC().Format(dueLayout)
		references := sync.OnceValues(func() (ganginfo.References, error) { return s.leader.References(ctx) })

		keys, err := s.store.Range(ctx, blob.Range{Folder: dueFolder, From: from, Limit: tasksPerPage})
		if err != nil {
			return err
		}
		var due []string // only tasks strictly before now, so that no task is rescheduled under the key of a running task
		for _, key := range keys {
			if key[:min(len(key), len(now))] < now {
				due = append(due, dueFolder+key)
			}
		}
		if err := forEach(due, func(key string) error { return s.runTask(ctx, key, references) }); err != nil {
			lastErr = err
		}
		if len(due) < tasksPerPage {
			return lastErr
		}
		from = keys[len(keys)-1]
	}
}

func (s *Service) runTask(ctx context.Context, key string, references func() (ganginfo.References, error)) error {
	var t task
	err := s.store.ReadManifest(ctx, key, &t)
	switch {
	case errors.Is(err, blob.ErrNotFound), errors.Is(err, blob.ErrDamaged):
		err = nil // a retry cannot help
	case err != nil:
	case t.Run != nil:
		err = s.review(ctx, *t.Run, references)
	default:
		err = s.collectUpload(ctx, t.Upload, references)
	}
	if err != nil {
		return fmt.Errorf("run the task %s: %w", key, err)
	}
	return s.store.Remove(ctx, key)
}
