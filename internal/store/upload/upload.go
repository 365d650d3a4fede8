// Package upload stores the files that users upload for their gangs in the blob store.
//
// An owner's file is stored once, however often it is uploaded. Each upload also writes two empty markers:
//
//	projects/OWNER/SHA256           the content
//	uploads/DAY/OWNER/SHA256.hold   written before the content, which it protects for three UTC days
//	uploads/DAY/OWNER/SHA256.BYTES  written after it; the owner can refer to the file on that day and the next
//
// A hold lasts a day longer than the owner can refer to the file, so Collect cannot race with a submission. Releases
// up to 0.5 stored the content itself as uploads/DAY/OWNER/SHA256, where it stays.
package upload

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	root        = "uploads/"
	contentRoot = "projects/"
	holdSuffix  = ".hold"
	day         = 24 * time.Hour
	holdDays    = 3
	// maxDailyFiles limits an owner's files per day, because each upload and submission lists them.
	maxDailyFiles    = 10_000
	spoolBufferBytes = 256 << 10
)

var errTooLarge = fmt.Errorf("the file exceeds the limit of %d MiB", gang.MaxFileBytes>>20)

// Store holds uploaded files by owner. The owner is a tenant's name, or empty for operators.
type Store struct {
	Blobs *blob.Store
	// DailyBytes limits what one owner stores per UTC day. Concurrent uploads can overshoot it.
	DailyBytes int64
}

// ownerFolder encodes the owner because a tenant's name may contain '/'.
func ownerFolder(owner string) string { return fmt.Sprintf("t%x/", owner) }

func dayFolder(at time.Time) string { return root + at.UTC().Format(time.DateOnly) + "/" }

// contentKey returns the key of the content that a key in a day's folder refers to.
func contentKey(key string) string {
	if path.Ext(key) == "" {
		return key
	}
	sum, _, _ := strings.Cut(path.Base(key), ".")
	return contentRoot + path.Base(path.Dir(key)) + "/" + sum
}

// uploadedOn returns the files that an owner has uploaded on a day, keyed by SHA-256.
func (s Store) uploadedOn(ctx context.Context, at time.Time, owner string) (map[string]gang.Artifact, error) {
	objects, err := s.Blobs.Objects(ctx, dayFolder(at)+ownerFolder(owner))
	if err != nil {
		return nil, err
	}
	files := make(map[string]gang.Artifact)
	for _, o := range objects {
		sum, size, isReceipt := strings.Cut(path.Base(o.Key), ".")
		file := gang.Artifact{Key: contentKey(o.Key), SHA256: sum, Bytes: o.Bytes}
		if isReceipt {
			file.Bytes, err = strconv.ParseInt(size, 10, 64)
			if err != nil {
				continue // this is a hold marker, which has no size
			}
		}
		files[sum] = file
	}
	return files, nil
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
	buffered := bufio.NewWriterSize(struct{ io.Writer }{spool}, spoolBufferBytes) // hide File.ReadFrom, which would bypass the buffer
	size, err := io.Copy(buffered, io.LimitReader(content, gang.MaxFileBytes+1))
	if err := cmp.Or(err, buffered.Flush()); err != nil {
		return gang.Artifact{}, err
	}
	if size > gang.MaxFileBytes {
		return gang.Artifact{}, errTooLarge
	}
	today := dayFolder(now) + ownerFolder(owner)
	var refusal error
	isRefused := func(sum string) bool { // runs between hashing and writing, so that the file is hashed only once
		refusal = s.checkQuota(ctx, now, owner, sum, size)
		if refusal == nil {
			refusal = s.hold(ctx, today+sum+holdSuffix)
		}
		return refusal != nil
	}
	stored, err := s.Blobs.PutContentUnless(ctx, isRefused, contentRoot+ownerFolder(owner), spool, "", "application/octet-stream")
	if err := cmp.Or(err, refusal); err != nil {
		return gang.Artifact{}, err
	}
	return stored, s.Blobs.Mark(ctx, fmt.Sprintf("%s%s.%d", today, stored.SHA256, size))
}

func (s Store) checkQuota(ctx context.Context, now time.Time, owner, sum string, size int64) error {
	files, err := s.uploadedOn(ctx, now, owner)
	if err != nil {
		return err
	}
	if _, repeated := files[sum]; repeated {
		return nil
	}
	for _, file := range files {
		size += file.Bytes
	}
	if size > s.DailyBytes || len(files) >= maxDailyFiles {
		return fmt.Errorf("%w: the limit is %d MiB (limits.uploads_per_day) in %d files; wait for the next UTC day, or ask an operator",
			gang.ErrUploadQuota, s.DailyBytes>>20, maxDailyFiles)
	}
	return nil
}

// Available returns the files that the owner can refer to in a submission, keyed by SHA-256.
func (s Store) Available(ctx context.Context, now time.Time, owner string) (map[string]gang.Artifact, error) {
	files := make(map[string]gang.Artifact)
	for _, at := range []time.Time{now.Add(-day), now} {
		uploaded, err := s.uploadedOn(ctx, at, owner)
		if err != nil {
			return nil, err
		}
		maps.Copy(files, uploaded)
	}
	return files, nil
}

// Exists reports whether the store has an object.
func (s Store) Exists(ctx context.Context, key string) (bool, error) {
	_, err := s.Blobs.Stat(ctx, key)
	if errors.Is(err, blob.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
