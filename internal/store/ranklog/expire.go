package ranklog

import (
	"context"
	"errors"
	"path"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const parallelRemovals = 16

// Expire removes the logs of gangs that are not live and wrote nothing since cutoff. A log that
// cannot be removed does not hold up the others.
func Expire(ctx context.Context, store *blob.Store, cutoff time.Time, live map[gang.ID]bool) error {
	hours, err := store.Folders(ctx, root)
	errs := []error{err}
	for _, hour := range hours {
		began, err := time.Parse(hourLayout, path.Base(hour))
		if err != nil || began.After(cutoff) || ctx.Err() != nil {
			continue
		}
		gangs, err := store.Folders(ctx, hour)
		var group errgroup.Group
		group.SetLimit(parallelRemovals)
		for _, prefix := range gangs {
			if !live[gang.ID(path.Base(prefix))] && ctx.Err() == nil {
				group.Go(func() error { return expireGang(ctx, store, prefix, cutoff) })
			}
		}
		errs = append(errs, err, group.Wait())
	}
	return errors.Join(append(errs, ctx.Err())...)
}

func expireGang(ctx context.Context, store *blob.Store, prefix string, cutoff time.Time) error {
	objects, err := store.Objects(ctx, prefix)
	if err != nil {
		return err
	}
	keys := make([]string, len(objects))
	for i, o := range objects {
		if o.Modified.After(cutoff) {
			return nil
		}
		keys[i] = o.Key
	}
	return store.Remove(ctx, keys...)
}

// Remove deletes the logs of a gang that was accepted between two times, in Unix milliseconds.
func Remove(ctx context.Context, store *blob.Store, id gang.ID, earliest, latest int64) error {
	const clockError = 5 * time.Minute // between agents
	last := time.UnixMilli(latest).Add(clockError)
	first := time.UnixMilli(earliest).Add(-clockError).Truncate(time.Hour)
	hours, err := store.Folders(ctx, root)
	if err != nil {
		return err
	}
	for _, hour := range hours {
		if began, err := time.Parse(hourLayout, path.Base(hour)); err != nil || began.Before(first) || began.After(last) {
			continue
		}
		keys, err := store.Keys(ctx, path.Join(hour, string(id))+"/")
		if err := errors.Join(err, store.Remove(ctx, keys...)); err != nil {
			return err
		}
	}
	return nil
}
