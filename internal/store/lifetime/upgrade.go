package lifetime

import (
	"context"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// finalIndex is the folder in which release 0.5 stored an empty object GANG.UNTIL for each final checkpoint.
const finalIndex = "final-checkpoints/"

// Upgrade reviews the runs that earlier releases have archived. It does so only once for an installation. No upload
// is deleted until Upgrade has succeeded. After an error, the next call continues where this one stopped.
func (s *Service) Upgrade(ctx context.Context) error {
	backfill := s.archive.Backfill("lifetime", func(ctx context.Context, id gang.ID) error {
		if isVideo(id) {
			return nil
		}
		return s.review(ctx, run{ID: id}, nil)
	})
	for {
		if err := backfill.Step(ctx); err != nil {
			return err
		}
		if backfill.Backlog() == 0 {
			break
		}
	}
	if err := s.store.Walk(ctx, finalIndex, func(o blob.Object) error { return s.convertFinal(ctx, o.Key) }); err != nil {
		return err
	}
	s.upgraded.Store(true)
	return nil
}

// convertFinal replaces an entry of finalIndex with a task, because the checkpoint's retain period may outlast the
// gang's record.
func (s *Service) convertFinal(ctx context.Context, key string) error {
	name, millis, _ := strings.Cut(path.Base(key), ".")
	id, idErr := gang.ParseID(name)
	until, untilErr := strconv.ParseInt(millis, 10, 64)
	if idErr == nil && untilErr == nil && until != 0 {
		r := run{ID: id, CheckpointsUntil: until, Deletion: &deletion{KeepFiles: true, KeepLogs: true}}
		if err := schedule(ctx, s.store, time.UnixMilli(until), task{Run: &r}); err != nil {
			return err
		}
	}
	return s.store.Remove(ctx, key)
}
