package archive

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/store/blob"
)

const (
	hourFormat = "2006-01-02T15"
	// expireBatch is how many records one call of expire removes, and parallelism is how many records are processed
	// concurrently.
	expireBatch = 500
	parallelism = 16
)

// collection stores the records of finished gangs or videos, by ID and by the UTC hour in which they ended. A
// record's hour key is written before the record, and removed after it.
type collection struct {
	store *blob.Store
	// name is the prefix of all keys. A record's key is name/../ID.json, and its hour key is name-in/HOUR/ID.
	name string
}

// record returns the key of a record. Its folder is named after the last two characters of the ID, which differ
// between consecutive IDs, so that no folder gets too large.
func (s collection) record(id string) string {
	return fmt.Sprintf("%s/%s/%s.json", s.name, id[len(id)-2:], id)
}

func (s collection) hourFolder() string { return s.name + "-in/" }

func (s collection) hour(id string, endedMillis int64) string {
	return s.hourFolder() + time.UnixMilli(endedMillis).UTC().Format(hourFormat) + "/" + id
}

// keptFolder returns the folder to which hour keys move if their records survive the first expiry, so that Expire
// does not visit them again.
func (s collection) keptFolder() string { return s.name + "-kept/" }

func (s collection) keptHour(hour string) string {
	return s.keptFolder() + strings.TrimPrefix(hour, s.hourFolder())
}

// hours returns the hours that have records, oldest first.
func (s collection) hours(ctx context.Context) (hours []time.Time, _ error) {
	for _, root := range []string{s.hourFolder(), s.keptFolder()} {
		folders, err := s.store.Subfolders(ctx, root)
		if err != nil {
			return nil, err
		}
		for _, folder := range folders {
			if hour, err := time.Parse(hourFormat, path.Base(folder)); err == nil {
				hours = append(hours, hour)
			}
		}
	}
	slices.SortFunc(hours, time.Time.Compare)
	return slices.CompactFunc(hours, time.Time.Equal), nil
}

// walkHour visits each ID of an hour once, until ctx ends.
func (s collection) walkHour(ctx context.Context, hour string, visit func(id string)) error {
	seen := make(map[string]bool)
	for _, root := range []string{s.hourFolder(), s.keptFolder()} { // keys move in this order, so none is missed
		err := s.store.Walk(ctx, root+hour+"/", func(o blob.Object) error {
			if id := path.Base(o.Key); !seen[id] {
				seen[id] = true
				visit(id)
			}
			return ctx.Err()
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// read decodes a record written by any release, and upgrades it to the current form.
func (s collection) read(ctx context.Context, id string, into interface{ Upgrade() }) error {
	if err := s.store.ReadManifest(ctx, s.record(id), into); err != nil {
		return err
	}
	into.Upgrade()
	return nil
}

// put writes a record, and returns once it is durable. An existing record is not replaced: the caller may have missed
// the response to an earlier write, or Consul may have been rolled back. conflict is true if the existing record
// differs.
func (s collection) put(ctx context.Context, id string, endedMillis int64, record any) (conflict bool, _ error) {
	// Write the hour key first, so that expiry can find every record.
	if err := s.store.Publish(ctx, s.hour(id, endedMillis), struct{}{}); err != nil {
		return false, err
	}
	err := s.store.Publish(ctx, s.record(id), record)
	if errors.Is(err, blob.ErrAlreadyPublished) {
		return true, nil
	}
	return false, err
}

// expire calls remove for a batch of the records that ended before a time, oldest first, and reports whether there
// may be more. It leaves the records for which skip returns true.
func (s collection) expire(ctx context.Context, folder string, before time.Time, skip func(id string) bool, remove func(ctx context.Context, id, hour string) error) (more bool, err error) {
	keys, err := s.oldest(ctx, folder, skip)
	if err != nil {
		return false, fmt.Errorf("list expired archive entries: %w", err)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelism)
	removed := 0
	for _, key := range keys {
		hour, id, _ := strings.Cut(strings.TrimPrefix(key, folder), "/")
		started, err := time.Parse(hourFormat, hour)
		if err == nil && started.Add(time.Hour).After(before) {
			break
		}
		removed++
		group.Go(func() error { return remove(ctx, id, key) })
	}
	if err := group.Wait(); err != nil {
		return false, fmt.Errorf("remove expired archive entries: %w", err)
	}
	return removed > 0 && len(keys) == expireBatch, nil
}

// oldest returns the first expireBatch hour keys that are not skipped, however many are.
func (s collection) oldest(ctx context.Context, folder string, skip func(id string) bool) ([]string, error) {
	for limit := expireBatch; ; limit *= 2 {
		keys, err := s.store.First(ctx, folder, limit)
		exhausted := len(keys) < limit
		keys = slices.DeleteFunc(keys, func(key string) bool { return skip(path.Base(key)) })
		if err != nil || exhausted || len(keys) >= expireBatch {
			return keys[:min(len(keys), expireBatch)], err
		}
	}
}
