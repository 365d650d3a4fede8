package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/store/blob"
)

// inFlight exceeds the time between the first and the last write of one record.
const inFlight = 2 * time.Minute

// progress tells a new leader which records may lack index entries. Earlier releases write none,
// and one of them may have led since progress was saved.
type progress struct {
	// Backlog has the hours that are still to be indexed, each with the modification time in Unix
	// milliseconds from which its records need that. 0 means all of them.
	Backlog map[string]int64 `json:"backlog"`
	// A later leader can archive only records that ended in one of the Open hours, which Consul
	// had, or from OpenFrom on.
	Open     []string `json:"open"`
	OpenFrom string   `json:"open_from"`
}

func (s shelf) progressKey() string { return s.indexFolder() + "progress.json" }

// progress returns nil if the archive has never been indexed. Saved is by the store's clock.
func (s shelf) progress(ctx context.Context) (_ *progress, saved time.Time, _ error) {
	object, err := s.store.Stat(ctx, s.progressKey())
	if errors.Is(err, blob.ErrNotFound) {
		return nil, saved, nil
	} else if err != nil {
		return nil, saved, err
	}
	content, err := s.store.ReadRange(ctx, s.progressKey(), 0, -1)
	p := new(progress)
	if err != nil || json.Unmarshal(content, p) != nil { // corrupt progress starts over
		return nil, saved, err
	}
	return p, object.Modified, nil
}

// indexState caches that the first backfill has finished.
type indexState struct{ complete atomic.Bool }

// lacksEntries reports whether the first backfill has yet to finish.
func (i *indexState) lacksEntries(ctx context.Context, s shelf) (bool, error) {
	if i.complete.Load() {
		return false, nil
	}
	p, _, err := s.progress(ctx)
	if err != nil {
		return false, err
	}
	if p == nil {
		hours, err := s.store.Subfolders(ctx, s.name+"-in/")
		return len(hours) > 0, err
	}
	lacks := slices.Contains(slices.Collect(maps.Values(p.Backlog)), 0)
	i.complete.Store(!lacks)
	return lacks, nil
}

// Indexer maintains the index during one leader's term. It adds the entries that earlier releases
// did not write, the newest hours first, and resumes where the previous leader stopped.
type Indexer struct {
	shelf   shelf
	journal journal
	// index writes the entries of a record, if it exists.
	index func(ctx context.Context, id string) error
	// backlog is nil before the first step.
	backlog map[string]int64
}

// Backlog returns the number of hours that remain to be indexed.
func (x *Indexer) Backlog() int { return len(x.backlog) }

// Step indexes one hour of the backlog, if there is any, saves the progress, and removes expired
// journal entries. inConsul returns the hours in which the finished records in Consul ended.
func (x *Indexer) Step(ctx context.Context, inConsul func(context.Context) ([]time.Time, error)) (err error) {
	if x.backlog == nil {
		x.backlog, err = x.loadBacklog(ctx)
	} else if len(x.backlog) > 0 {
		hour := slices.Max(slices.Collect(maps.Keys(x.backlog)))
		if err = x.indexHour(ctx, hour, x.backlog[hour]); err == nil {
			delete(x.backlog, hour)
		}
	}
	if err == nil {
		err = x.save(ctx, inConsul)
	}
	if err == nil {
		err = x.journal.expire(ctx, time.Now())
	}
	if err != nil {
		return fmt.Errorf("index %s/: %w", x.shelf.name, err)
	}
	return nil
}

func (x *Indexer) loadBacklog(ctx context.Context) (map[string]int64, error) {
	p, saved, err := x.shelf.progress(ctx)
	if err != nil {
		return nil, err
	}
	folders, err := x.shelf.store.Subfolders(ctx, x.shelf.name+"-in/")
	if err != nil {
		return nil, err
	}
	backlog := make(map[string]int64)
	for _, folder := range folders {
		hour := path.Base(folder)
		if _, invalid := time.Parse(hourFormat, hour); invalid != nil {
			continue
		}
		if p == nil {
			backlog[hour] = 0
		} else if since, left := p.Backlog[hour]; left {
			backlog[hour] = since
		} else if hour >= p.OpenFrom || slices.Contains(p.Open, hour) {
			backlog[hour] = saved.Add(-inFlight).UnixMilli()
		}
	}
	return backlog, nil
}

func (x *Indexer) indexHour(ctx context.Context, hour string, since int64) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(removals)
	err := x.shelf.store.Walk(ctx, x.shelf.name+"-in/"+hour+"/", func(o blob.Object) error {
		if o.Modified.UnixMilli() >= since {
			group.Go(func() error { return x.index(ctx, path.Base(o.Key)) })
		}
		return ctx.Err()
	})
	return errors.Join(group.Wait(), err)
}

func (x *Indexer) save(ctx context.Context, inConsul func(context.Context) ([]time.Time, error)) error {
	p := progress{Backlog: x.backlog, OpenFrom: time.Now().Add(-inFlight).UTC().Format(hourFormat)}
	hours, err := inConsul(ctx)
	if err != nil {
		return err
	}
	for _, hour := range hours {
		p.Open = append(p.Open, hour.UTC().Format(hourFormat))
	}
	content, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return x.shelf.store.Replace(ctx, x.shelf.progressKey(), content, "application/json")
}

// unreadable reports whether a record is missing or corrupt, so that no retry can index it.
func unreadable(err error) bool {
	return errors.Is(err, blob.ErrNotFound) || errors.Is(err, blob.ErrDamaged)
}
