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
	// expireAtOnce is how many records one look for old ones removes, and removals how many of
	// them at one time.
	expireAtOnce = 500
	removals     = 16
)

// shelf has records of things that have ended, by ID and by the hour of their end (UTC).
type shelf struct {
	store *blob.Store
	// name begins all keys: that of a record is name/../ID.json, that of its hour name-in/HOUR/ID.
	name string
}

// record ends the name of its folder as the ID ends, in which neighbours differ: no folder has too
// many.
func (s shelf) record(id string) string {
	return fmt.Sprintf("%s/%s/%s.json", s.name, id[len(id)-2:], id)
}

func (s shelf) hourFolder() string { return s.name + "-in/" }

func (s shelf) hour(id string, endedMillis int64) string {
	return s.hourFolder() + time.UnixMilli(endedMillis).UTC().Format(hourFormat) + "/" + id
}

// keptFolder takes over the keys of records that outlast their first expiry, so that it does not meet them again.
func (s shelf) keptFolder() string { return s.name + "-kept/" }

func (s shelf) keptHour(hour string) string {
	return s.keptFolder() + strings.TrimPrefix(hour, s.hourFolder())
}

// hours returns the hours in which records have ended, in order.
func (s shelf) hours(ctx context.Context) (hours []time.Time, _ error) {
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
func (s shelf) walkHour(ctx context.Context, hour string, visit func(id string)) error {
	seen := make(map[string]bool)
	for _, root := range []string{s.hourFolder(), s.keptFolder()} { // the direction in which keys move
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

// read decodes a record of any release into today's form.
func (s shelf) read(ctx context.Context, id string, into interface{ Upgrade() }) error {
	if err := s.store.ReadManifest(ctx, s.record(id), into); err != nil {
		return err
	}
	into.Upgrade()
	return nil
}

// keep writes a record, and returns once that is durable. One that is there already stands: the
// caller may not have learnt of it, or Consul was set back. If that one differs, conflict is true.
func (s shelf) keep(ctx context.Context, id string, endedMillis int64, record any) (conflict bool, _ error) {
	// The hour first, so that nothing is there that none names.
	if err := s.store.Publish(ctx, s.hour(id, endedMillis), struct{}{}); err != nil {
		return false, err
	}
	err := s.store.Publish(ctx, s.record(id), record)
	if errors.Is(err, blob.ErrAlreadyPublished) {
		return true, nil
	}
	return false, err
}

// expire has some removed that ended before a time, the oldest first, and says whether there may be
// more. Those stay that stays names.
func (s shelf) expire(ctx context.Context, folder string, before time.Time, stays func(id string) bool, remove func(ctx context.Context, id, hour string) error) (more bool, err error) {
	keys, err := s.oldest(ctx, folder, stays)
	if err != nil {
		return false, fmt.Errorf("list expired archive entries: %w", err)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(removals)
	removed := 0
	for _, key := range keys {
		hour, id, _ := strings.Cut(strings.TrimPrefix(key, folder), "/")
		began, err := time.Parse(hourFormat, hour)
		if err == nil && began.Add(time.Hour).After(before) {
			break
		}
		removed++
		group.Go(func() error { return remove(ctx, id, key) })
	}
	if err := group.Wait(); err != nil {
		return false, fmt.Errorf("remove expired archive entries: %w", err)
	}
	return removed > 0 && len(keys) == expireAtOnce, nil
}

// oldest lists the first expireAtOnce index keys of records that need not stay, however many do.
func (s shelf) oldest(ctx context.Context, folder string, stays func(id string) bool) ([]string, error) {
	for limit := expireAtOnce; ; limit *= 2 {
		keys, err := s.store.First(ctx, folder, limit)
		exhausted := len(keys) < limit
		keys = slices.DeleteFunc(keys, func(key string) bool { return stays(path.Base(key)) })
		if err != nil || exhausted || len(keys) >= expireAtOnce {
			return keys[:min(len(keys), expireAtOnce)], err
		}
	}
}
