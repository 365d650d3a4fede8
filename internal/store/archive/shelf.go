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

func (s shelf) hour(id string, endedMillis int64) string {
	return fmt.Sprintf("%s-in/%s/%s", s.name, time.UnixMilli(endedMillis).UTC().Format(hourFormat), id)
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
func (s shelf) expire(ctx context.Context, before time.Time, stays func(id string) bool, remove func(ctx context.Context, id, hour string) error) (more bool, err error) {
	keys, err := s.oldest(ctx, stays)
	if err != nil {
		return false, fmt.Errorf("list expired archive entries: %w", err)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(removals)
	removed := 0
	for _, key := range keys {
		hour, id, _ := strings.Cut(strings.TrimPrefix(key, s.name+"-in/"), "/")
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
func (s shelf) oldest(ctx context.Context, stays func(id string) bool) ([]string, error) {
	for limit := expireAtOnce; ; limit *= 2 {
		keys, err := s.store.First(ctx, s.name+"-in/", limit)
		exhausted := len(keys) < limit
		keys = slices.DeleteFunc(keys, func(key string) bool { return stays(path.Base(key)) })
		if err != nil || exhausted || len(keys) >= expireAtOnce {
			return keys[:min(len(keys), expireAtOnce)], err
		}
	}
}
