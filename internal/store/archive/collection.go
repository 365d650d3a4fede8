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

// collection stores the records of finished gangs or videos. Each record also has an hour key, a small object that
// lists it under the UTC hour in which it ended. The hour key is written before the record, and removed after it.
type collection struct {
	store *blob.Store
	// name is the prefix of all keys. A record's key is name/../ID.json, and its hour key is name-in/HOUR/ID.
	name string
}

// recordKey returns the key of a record. Its folder is named after the last two characters of the ID, which differ
// between consecutive IDs, so that no folder gets too large.
func (c collection) recordKey(id string) string {
	return fmt.Sprintf("%s/%s/%s.json", c.name, id[len(id)-2:], id)
}

func (c collection) hourFolder() string { return c.name + "-in/" }

func (c collection) hourKey(id string, endedMillis int64) string {
	return c.hourFolder() + time.UnixMilli(endedMillis).UTC().Format(hourFormat) + "/" + id
}

// keptFolder returns the folder to which hour keys move if their records survive the first expiry, so that Expire
// does not visit them again.
func (c collection) keptFolder() string { return c.name + "-kept/" }

func (c collection) keptHourKey(hourKey string) string {
	return c.keptFolder() + strings.TrimPrefix(hourKey, c.hourFolder())
}

// hours returns the hours that have records, oldest first.
func (c collection) hours(ctx context.Context) (hours []time.Time, _ error) {
	for _, root := range []string{c.hourFolder(), c.keptFolder()} {
		folders, err := c.store.Subfolders(ctx, root)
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
func (c collection) walkHour(ctx context.Context, hour string, visit func(id string)) error {
	seen := make(map[string]bool)
	for _, root := range []string{c.hourFolder(), c.keptFolder()} { // keys move in this order, so none is missed
		err := c.store.Walk(ctx, root+hour+"/", func(o blob.Object) error {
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
func (c collection) read(ctx context.Context, id string, into interface{ Upgrade() }) error {
	if err := c.store.ReadManifest(ctx, c.recordKey(id), into); err != nil {
		return err
	}
	into.Upgrade()
	return nil
}

// put writes a record, and returns once it is durable. An existing record is not replaced: the caller may have missed
// the response to an earlier write, or Consul may have been rolled back. conflict is true if the existing record
// differs.
func (c collection) put(ctx context.Context, id string, endedMillis int64, record any) (conflict bool, _ error) {
	// Write the hour key first, so that expiry can find every record.
	if err := c.store.Publish(ctx, c.hourKey(id, endedMillis), struct{}{}); err != nil {
		return false, err
	}
	err := c.store.Publish(ctx, c.recordKey(id), record)
	if errors.Is(err, blob.ErrAlreadyPublished) {
		return true, nil
	}
	return false, err
}

// expire calls remove for a batch of the records that ended before a time, oldest first, and reports whether there
// may be more. It leaves the records for which skip returns true.
func (c collection) expire(ctx context.Context, folder string, before time.Time, skip func(id string) bool, remove func(ctx context.Context, id, hour string) error) (more bool, err error) {
	keys, err := c.oldestHourKeys(ctx, folder, skip)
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

// oldestHourKeys returns the first expireBatch hour keys that are not skipped. It lists further keys until it has
// enough, however many are skipped.
func (c collection) oldestHourKeys(ctx context.Context, folder string, skip func(id string) bool) ([]string, error) {
	for limit := expireBatch; ; limit *= 2 {
		keys, err := c.store.First(ctx, folder, limit)
		exhausted := len(keys) < limit
		keys = slices.DeleteFunc(keys, func(key string) bool { return skip(path.Base(key)) })
		if err != nil || exhausted || len(keys) >= expireBatch {
			return keys[:min(len(keys), expireBatch)], err
		}
	}
}
