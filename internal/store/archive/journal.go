package archive

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/store/blob"
)

const (
	day = 24 * time.Hour
	// maxJournalValues is how many values of one name find can return. It exceeds the number of gangs and arrays in
	// one submission.
	maxJournalValues = 256
	// maxJournalRemovals limits the removals in one call of expire, which runs every minute.
	maxJournalRemovals = 10_000
)

// journal maps names to short values. A value is kept until the end of the following UTC day, regardless of the
// archive's retention.
type journal struct {
	store  *blob.Store
	folder string
}

func date(t time.Time) string { return t.UTC().Format(time.DateOnly) }

// retains reports whether find still returns a value that was recorded for the time at.
func (journal) retains(at, now time.Time) bool { return date(at) >= date(now.Add(-day)) }

func (j journal) shard(at time.Time, sum string) string {
	return j.folder + date(at) + "/" + sum[:3] + "/"
}

func (j journal) key(at time.Time, name, value string) string {
	sum := digest(name)
	return j.shard(at, sum) + sum + "." + value
}

func (j journal) find(ctx context.Context, now time.Time, name string) (values []string, _ error) {
	sum := digest(name)
	days := []time.Time{now, now.Add(-day)}
	lists := make([][]string, len(days))
	err := inParallel(ctx, len(days), func(ctx context.Context, i int) (err error) {
		lists[i], err = j.store.Range(ctx, blob.Range{Folder: j.shard(days[i], sum), From: sum, Limit: maxJournalValues})
		return err
	})
	for _, key := range slices.Concat(lists...) {
		if value, ok := strings.CutPrefix(key, sum+"."); ok {
			values = append(values, value)
		}
	}
	return values, err
}

// expire removes some of the values that find no longer returns.
func (j journal) expire(ctx context.Context, now time.Time) error {
	current := func(key string) bool { return key >= date(now.Add(-day)) }
	keys, err := j.store.Range(ctx, blob.Range{Folder: j.folder, Limit: 1})
	if err != nil || len(keys) == 0 || current(keys[0]) {
		return err
	}
	keys, err = j.store.Range(ctx, blob.Range{Folder: j.folder, Limit: maxJournalRemovals})
	if err != nil {
		return err
	}
	keys = slices.DeleteFunc(keys, current)
	return inParallel(ctx, len(keys), func(ctx context.Context, i int) error { return j.store.Remove(ctx, j.folder+keys[i]) })
}
