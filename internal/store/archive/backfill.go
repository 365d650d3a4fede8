package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/store/blob"
)

// backfillProgress is the stored state of a backfill, which indexes records that were archived without index entries.
// A new leader reads it to resume the backfill.
type backfillProgress struct {
	// Backlog is the set of hours that remain to be indexed. Its values are unused, and written as 0.
	Backlog map[string]int64 `json:"backlog"`
}

func (c collection) progressKey() string { return c.indexFolder() + "progress.json" }

// readProgress reads the progress at key. It returns nil if that backfill has never started.
func (c collection) readProgress(ctx context.Context, key string) (*backfillProgress, error) {
	p := new(backfillProgress)
	err := c.store.ReadManifest(ctx, key, p)
	if isUnreadable(err) { // if the progress is corrupt, start over
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// indexState caches whether the backfill has finished.
type indexState struct{ complete atomic.Bool }

// lacksEntries reports whether the backfill has yet to finish.
func (i *indexState) lacksEntries(ctx context.Context, c collection) (bool, error) {
	if i.complete.Load() {
		return false, nil
	}
	p, err := c.readProgress(ctx, c.progressKey())
	if err != nil {
		return false, err
	}
	if p == nil {
		hours, err := c.hours(ctx)
		return len(hours) > 0, err
	}
	lacks := len(p.Backlog) > 0
	i.complete.Store(!lacks)
	return lacks, nil
}

// Indexer maintains the index during one leader's term. If the archive has no index, it builds one, newest hours
// first, resuming where the previous leader stopped.
type Indexer struct {
	collection  collection
	progressKey string
	// journal may be nil.
	journal *journal
	// index writes the entries of a record, if it exists.
	index func(ctx context.Context, id string) error
	// backlog is nil before the first step.
	backlog map[string]int64
}

// Backlog returns the number of hours that remain to be indexed.
func (indexer *Indexer) Backlog() int { return len(indexer.backlog) }

// Step indexes one hour of the backlog, if there is any, and removes expired journal entries.
// The first step only finds the backlog.
func (indexer *Indexer) Step(ctx context.Context) (err error) {
	if indexer.backlog == nil {
		err = indexer.loadBacklog(ctx)
	} else if len(indexer.backlog) > 0 {
		err = indexer.indexNewestHour(ctx)
	}
	if err == nil && indexer.journal != nil {
		err = indexer.journal.expire(ctx, time.Now())
	}
	if err != nil {
		return fmt.Errorf("index %s/: %w", indexer.collection.name, err)
	}
	return nil
}

func (indexer *Indexer) loadBacklog(ctx context.Context) error {
	p, err := indexer.collection.readProgress(ctx, indexer.progressKey)
	if err != nil {
		return err
	}
	backlog := make(map[string]int64)
	if p != nil {
		for hour := range p.Backlog {
			backlog[hour] = 0
		}
		indexer.backlog = backlog
		return nil
	}
	hours, err := indexer.collection.hours(ctx)
	if err != nil {
		return err
	}
	for _, hour := range hours {
		backlog[hour.Format(hourFormat)] = 0
	}
	return indexer.setBacklog(ctx, backlog)
}

func (indexer *Indexer) indexNewestHour(ctx context.Context) error {
	hour := slices.Max(slices.Collect(maps.Keys(indexer.backlog)))
	if err := indexer.indexHour(ctx, hour); err != nil {
		return err
	}
	rest := maps.Clone(indexer.backlog)
	delete(rest, hour)
	return indexer.setBacklog(ctx, rest)
}

func (indexer *Indexer) indexHour(ctx context.Context, hour string) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelism)
	err := indexer.collection.walkHour(ctx, hour, func(id string) {
		group.Go(func() error { return indexer.index(ctx, id) })
	})
	return errors.Join(group.Wait(), err)
}

// setBacklog stores the backlog before updating it in memory, so that the next step repeats a failed write.
func (indexer *Indexer) setBacklog(ctx context.Context, backlog map[string]int64) error {
	content, err := json.Marshal(backfillProgress{Backlog: backlog})
	if err != nil {
		return err
	}
	if err := indexer.collection.store.Replace(ctx, indexer.progressKey, content, "application/json"); err != nil {
		return err
	}
	indexer.backlog = backlog
	return nil
}

// isUnreadable reports whether err means that a record is missing or corrupt, so that no retry can index it.
func isUnreadable(err error) bool {
	return errors.Is(err, blob.ErrNotFound) || errors.Is(err, blob.ErrDamaged)
}
