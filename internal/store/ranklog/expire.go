package ranklog

import (
	"context"
	"errors"
	"path"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const parallelRemovals = 16

// Expiry selects the logs to remove.
type Expiry struct {
	// Cutoff exempts the gangs that have written after this time.
	Cutoff time.Time
	// Live exempts the gangs that may write more.
	Live map[gang.ID]bool
	// From, if set, exempts the gangs that were accepted before this hour.
	From time.Time
	// Only, if set, exempts the gangs for which it returns false.
	Only func(gang.ID) bool
}

// Expire removes old logs, and returns the value of From for the next call. A log that cannot be removed does not
// block the others.
func Expire(ctx context.Context, store *blob.Store, e Expiry) (next time.Time, _ error) {
	hours, err := store.Subfolders(ctx, root)
	errs := []error{err}
	next = e.Cutoff.Truncate(time.Hour)
	for _, hour := range hours {
		started, err := time.Parse(hourLayout, path.Base(hour))
		if err != nil || started.Before(e.From) || started.After(e.Cutoff) || ctx.Err() != nil {
			continue
		}
		remains, err := expireHour(ctx, store, hour, e)
		errs = append(errs, err)
		if remains && started.Before(next) {
			next = started
		}
	}
	return next, errors.Join(append(errs, ctx.Err())...)
}

// expireHour removes the expired logs in one hour's folder. It reports whether logs remain that a later call may remove.
func expireHour(ctx context.Context, store *blob.Store, hour string, e Expiry) (remains bool, _ error) {
	gangs, err := store.Folders(ctx, hour)
	var anyKept atomic.Bool
	var group errgroup.Group
	group.SetLimit(parallelRemovals)
	for _, prefix := range gangs {
		switch id := gang.ID(path.Base(prefix)); {
		case e.Only != nil && !e.Only(id):
		case e.Live[id] || ctx.Err() != nil:
			anyKept.Store(true)
		default:
			group.Go(func() error {
				removed, err := expireGang(ctx, store, prefix, e.Cutoff)
				if !removed {
					anyKept.Store(true)
				}
				return err
			})
		}
	}
	err = errors.Join(err, group.Wait())
	return anyKept.Load(), err
}

// GangPrefix returns the key prefix of the logs of all attempts of a gang.
func GangPrefix(id gang.ID, acceptedMillis int64) string {
	return root + time.UnixMilli(acceptedMillis).UTC().Format(hourLayout) + "/" + string(id) + "/"
}

func expireGang(ctx context.Context, store *blob.Store, prefix string, cutoff time.Time) (removed bool, _ error) {
	objects, err := store.Objects(ctx, prefix)
	if err != nil {
		return false, err
	}
	keys := make([]string, len(objects))
	for i, o := range objects {
		if o.Modified.After(cutoff) {
			return false, nil
		}
		keys[i] = o.Key
	}
	return true, store.Remove(ctx, keys...)
}

// Remove deletes the logs of a gang that was accepted between two times, in Unix milliseconds.
func Remove(ctx context.Context, store *blob.Store, id gang.ID, earliest, latest int64) error {
	const clockSkew = 5 * time.Minute // the allowed clock skew between agents
	last := time.UnixMilli(latest).Add(clockSkew)
	first := time.UnixMilli(earliest).Add(-clockSkew).Truncate(time.Hour)
	hours, err := store.Subfolders(ctx, root)
	if err != nil {
		return err
	}
	for _, hour := range hours {
		if started, err := time.Parse(hourLayout, path.Base(hour)); err != nil || started.Before(first) || started.After(last) {
			continue
		}
		keys, err := store.Keys(ctx, path.Join(hour, string(id))+"/")
		if err := errors.Join(err, store.Remove(ctx, keys...)); err != nil {
			return err
		}
	}
	return nil
}
