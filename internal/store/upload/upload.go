// Package upload keeps the files that users upload for their gangs in the blob store.
//
// A file is stored as uploads/DAY/OWNER/SHA256. Its owner can name it in a submission on that UTC day
// and the next. Expire waits a further day, so it cannot race with a submission.
package upload

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	root = "uploads/"
	day  = 24 * time.Hour
	// maxDailyFiles bounds the listing that each upload and submission needs.
	maxDailyFiles = 10_000
)

var errTooLarge = fmt.Errorf("the file exceeds the limit of %d MiB", gang.MaxFileBytes>>20)

// Store keeps uploads by owner, which is a tenant, or empty for operators.
type Store struct {
	Blobs *blob.Store
	// DailyBytes limits what one owner stores per UTC day. Concurrent uploads can overshoot it.
	DailyBytes int64
}

// folder encodes the owner because a tenant's name may contain '/'.
func folder(owner string, at time.Time) string {
	return fmt.Sprintf("%s%s/t%x/", root, at.UTC().Format(time.DateOnly), owner)
}

// Put stores a file. Repeating it on the same day costs no quota.
func (s Store) Put(ctx context.Context, now time.Time, owner string, content io.Reader) (gang.Artifact, error) {
	spool, err := os.CreateTemp("", "gangd-upload-")
	if err != nil {
		return gang.Artifact{}, err
	}
	defer spool.Close()
	if err := os.Remove(spool.Name()); err != nil {
		return gang.Artifact{}, err
	}
	hash := sha256.New()
	size, err := io.Copy(io.MultiWriter(spool, hash), io.LimitReader(content, gang.MaxFileBytes+1))
	if err != nil {
		return gang.Artifact{}, err
	}
	if size > gang.MaxFileBytes {
		return gang.Artifact{}, errTooLarge
	}
	prefix := folder(owner, now)
	if err := s.checkQuota(ctx, prefix, hex.EncodeToString(hash.Sum(nil)), size); err != nil {
		return gang.Artifact{}, err
	}
	return s.Blobs.PutContent(ctx, prefix, spool, "", "application/octet-stream")
}

func (s Store) checkQuota(ctx context.Context, prefix, sum string, size int64) error {
	objects, err := s.Blobs.Objects(ctx, prefix)
	if err != nil {
		return err
	}
	for _, o := range objects {
		if o.Key == prefix+sum {
			return nil
		}
		size += o.Bytes
	}
	if size > s.DailyBytes || len(objects) >= maxDailyFiles {
		return fmt.Errorf("%w: the limit is %d MiB (limits.uploads_per_day) in %d files; wait for the next UTC day, or ask an operator",
			gang.ErrUploadQuota, s.DailyBytes>>20, maxDailyFiles)
	}
	return nil
}

// Available returns the files that the owner can name in a submission, by SHA-256.
func (s Store) Available(ctx context.Context, now time.Time, owner string) (map[string]gang.Artifact, error) {
	files := make(map[string]gang.Artifact)
	for _, at := range []time.Time{now.Add(-day), now} {
		objects, err := s.Blobs.Objects(ctx, folder(owner, at))
		if err != nil {
			return nil, err
		}
		for _, o := range objects {
			sum := path.Base(o.Key)
			files[sum] = gang.Artifact{Key: o.Key, SHA256: sum, Bytes: o.Bytes}
		}
	}
	return files, nil
}

// Expire removes the uploads that can no longer be named, except for the keys in use.
func (s Store) Expire(ctx context.Context, now time.Time, inUse map[string]bool) error {
	days, err := s.Blobs.Folders(ctx, root)
	errs := []error{err}
	for _, prefix := range days {
		began, err := time.Parse(time.DateOnly, path.Base(prefix))
		if err != nil || now.Sub(began) < 3*day {
			continue
		}
		keys, err := s.Blobs.First(ctx, prefix, len(inUse)+10*maxDailyFiles)
		keys = slices.DeleteFunc(keys, func(key string) bool { return inUse[key] })
		errs = append(errs, err, s.Blobs.Remove(ctx, keys...))
	}
	return errors.Join(errs...)
}
