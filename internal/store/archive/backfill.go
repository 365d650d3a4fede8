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

// progress is the stored state of a backfill. A new leader reads it to find the records that may lack index entries.
type progress struct {
	// Backlog is the set of hours that remain to be indexed. Its values are unused, and written as 0.
	Backlog map[string]int64 `json:"backlog"`
}

func (s collection) progressKey() string { return s.indexFolder() + "progress.json" }

// progress reads the progress at key. It returns nil if that backfill has never started.
func (s collection) progress(ctx context.Context, key string) (*progress, error) {
	p := new(progress)
	err := s.store.ReadManifest(ctx, key, p)
	if unreadable(err) { // if the progress is corrupt, start over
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
func (i *indexState) lacksEntries(ctx context.Context, s collection) (bool, error) {
	if i.complete.Load() {
		return false, nil
	}
	p, err := s.progress(ctx, s.progressKey())
	if err != nil {
		return false, err
	}
	if p == nil {
		hours, err := s.hours(ctx)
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
func (x *Indexer) Backlog() int { return len(x.backlog) }

// Step indexes one hour of the backlog, if there is any, and removes expired journal entries.
// The first step only finds the backlog.
func (x *Indexer) Step(ctx context.Context) (err error) {
	if x.backlog == nil {
		err = x.loadBacklog(ctx)
	} else if len(x.backlog) > 0 {
		err = x.indexNewestHour(ctx)
	}
	if err == nil && x.journal != nil {
		err = x.journal.expire(ctx, time.Now())
	}
	if err != nil {
		return fmt.Errorf("index %s/: %w", x.collection.name, err)
	}
	return nil
}

func (x *Indexer) loadBacklog(ctx context.Context) error {
	p, err := x.collection.progress(ctx, x.progressKey)
	if err != nil {
		return err
	}
	backlog := make(map[string]int64)
	if p != nil {
		for hour := range p.Backlog {
			backlog[hour] = 0
		}
		x.backlog = backlog
		return nil
	}
	hours, err := x.collection.hours(ctx)
	if err != nil {
		return err
	}
	for _, hour := range hours {
		backlog[hour.Format(hourFormat)] = 0
	}
	return x.setBacklog(ctx, backlog)
}

func (x *Indexer) indexNewestHour(ctx context.Context) error {
	hour := slices.Max(slices.Collect(maps.Keys(x.backlog)))
	if err := x.indexHour(ctx, hour); err != nil {
		return err
	}
	rest := maps.Clone(x.backlog)
	delete(rest, hour)
	return x.setBacklog(ctx, rest)
}

func (x *Indexer) indexHour(ctx context.Context, hour string) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelism)
	err := x.collection.walkHour(ctx, hour, func(id string) {
		group.Go(func() error { return x.index(ctx, id) })
	})
	return errors.Join(group.Wait(), err)
}

// setBacklog stores the backlog before updating it in memory, so that the next step repeats a failed write.
func (x *Indexer) setBacklog(ctx context.Context, backlog map[string]int64) error {
	content, err := json.Marshal(progress{Backlog: backlog})
	if err != nil {
		return err
	}
	if err := x.collection.store.Replace(ctx, x.progressKey, content, "application/json"); err != nil {
		return err
	}
	x.backlog = backlog
	return nil
}

// unreadable reports whether a record is missing or corrupt, so that no retry can index it.
func unreadable(err error) bool {
	return errors.Is(err, blob.ErrNotFound) || errors.Is(err, blob.ErrDamaged)
}
