package upload

import (
	"context"
	"errors"
	"path"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
)

// collectingSuffix marks a file that is being collected. Any agent can store an upload while the leader collects the
// same file. Put writes its hold and then checks for this marker, and Collect writes the marker and then checks for
// holds, so at least one sees the other.
const collectingSuffix = ".collecting"

// hold writes a hold marker, which keeps a newly uploaded file from being collected. It then waits for any running
// collection of the same file to finish.
func (s Store) hold(ctx context.Context, key string) error {
	if err := s.Blobs.Mark(ctx, key); err != nil {
		return err
	}
	for {
		collecting, err := s.Exists(ctx, contentKey(key)+collectingSuffix)
		if err != nil || !collecting {
			return err
		}
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// Collect deletes a file that no gang uses, unless a recent upload holds it. It must be repeated after an error.
func (s Store) Collect(ctx context.Context, now time.Time, key string) (deleted bool, _ error) {
	if err := s.Blobs.Mark(ctx, key+collectingSuffix); err != nil {
		return false, err
	}
	held, err := s.isHeld(ctx, now, key)
	if err == nil && !held {
		err = s.Blobs.Remove(ctx, key)
	}
	if err != nil {
		return false, err
	}
	return !held, s.Blobs.Remove(ctx, key+collectingSuffix)
}

// CancelCollect removes the marker that a failed Collect may have left. Call it instead of repeating Collect if a
// gang has since started to use the file.
func (s Store) CancelCollect(ctx context.Context, key string) error {
	return s.Blobs.Remove(ctx, key+collectingSuffix)
}

func (s Store) isHeld(ctx context.Context, now time.Time, key string) (bool, error) {
	name, inContentRoot := strings.CutPrefix(key, contentRoot)
	if !inContentRoot { // a release up to 0.5 stored the file in its day's folder
		return !holdsExpired(path.Dir(path.Dir(key)), now), nil
	}
	for age := -1; age < holdDays; age++ { // start with tomorrow, because another agent's clock may be past midnight
		held, err := s.Exists(ctx, dayFolder(now.Add(-time.Duration(age)*day))+name+holdSuffix)
		if err != nil || held {
			return held, err
		}
	}
	return false, nil
}

// holdsExpired reports whether the holds in a day's folder have expired.
func holdsExpired(folder string, now time.Time) bool {
	start, err := time.Parse(time.DateOnly, path.Base(folder))
	return err == nil && now.Sub(start) >= holdDays*day
}

// ExpireHolds removes the markers of expired uploads, after passing the key of each file to release. Day folders
// written by earlier releases remain for as long as a gang uses a file in them. To avoid rescanning them, it skips
// the folders in done, and adds the folders that it finishes.
func (s Store) ExpireHolds(ctx context.Context, now time.Time, done map[string]bool, release func(key string) error) error {
	folders, err := s.Blobs.Subfolders(ctx, root)
	errs := []error{err}
	for _, folder := range folders {
		if done[folder] || !holdsExpired(folder, now) {
			continue
		}
		err := s.Blobs.Walk(ctx, folder, func(o blob.Object) error { return s.expireEntry(ctx, o.Key, release) })
		done[folder] = err == nil
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (s Store) expireEntry(ctx context.Context, key string, release func(key string) error) error {
	switch path.Ext(key) {
	case "":
		return release(key)
	case holdSuffix:
		if err := release(contentKey(key)); err != nil {
			return err
		}
	}
	return s.Blobs.Remove(ctx, key)
}
