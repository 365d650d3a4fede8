package spool

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/internal/store/partial"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

const (
	pollInterval = 250 * time.Millisecond
	maxUploads   = 8

	// deferredSuffix marks an entry whose upload has failed.
	deferredSuffix   = ".deferred"
	deferredInterval = time.Minute
)

// Serve uploads the spooled runs, the oldest first, and deletes them, until ctx ends. It calls changed before and after each.
func Serve(ctx context.Context, stateDir string, limits partial.Limits, changed func(), log hclog.Logger) {
	var uploads errgroup.Group
	uploads.SetLimit(maxUploads)
	defer uploads.Wait()
	var retries sync.WaitGroup
	defer retries.Wait()
	retries.Go(func() { retryDeferred(ctx, stateDir, limits, log) })
	for started := map[string]bool{}; retry.Sleep(ctx, pollInterval) == nil; {
		spool, _ := os.Readlink(filepath.Join(stateDir, linkName))
		entries, err := os.ReadDir(spool)
		if err != nil {
			continue // there is none before the first run
		}
		present := make(map[string]bool)
		for _, entry := range entries {
			name := entry.Name()
			present[name] = started[name] || strings.HasSuffix(name, deferredSuffix) || uploads.TryGo(func() error {
				changed()
				defer changed()
				dir := filepath.Join(spool, name)
				switch err := upload(ctx, dir, limits); {
				case ctx.Err() != nil: // the next call repeats it
				case err == nil:
					remove(dir, log)
				default:
					err = errors.Join(err, os.Chtimes(dir, time.Time{}, time.Now()), os.Rename(dir, dir+deferredSuffix))
					log.Warn("failed to upload partial output or a log; will retry", "dir", dir, "error", err)
				}
				return nil
			})
		}
		started = present
	}
}

// retryDeferred repeats failed uploads one at a time, so that they cannot hold up new ones.
func retryDeferred(ctx context.Context, stateDir string, limits partial.Limits, log hclog.Logger) {
	for retry.Sleep(ctx, deferredInterval) == nil {
		for _, dir := range Deferred(stateDir) {
			err := upload(ctx, dir, limits) // even if it is overdue, as after the node was off
			switch info, statErr := os.Stat(dir); {
			case ctx.Err() != nil:
				return
			case err == nil:
				remove(dir, log)
			case statErr == nil && time.Since(info.ModTime()) > gang.UploadRetryPeriod:
				log.Error("deleting partial output or a log that could not be uploaded", "dir", dir, "after", gang.UploadRetryPeriod, "error", err)
				remove(dir, log)
			}
		}
	}
}

// Deferred returns the directories whose upload has failed, the oldest first.
func Deferred(stateDir string) (dirs []string) {
	spool, _ := os.Readlink(Dir(stateDir))
	entries, _ := os.ReadDir(spool) // there is none before the first run
	for _, entry := range entries {
		if strings.HasSuffix(entry.Name(), deferredSuffix) {
			dirs = append(dirs, filepath.Join(spool, entry.Name()))
		}
	}
	return dirs
}

// remove deletes the description first, so that a half-deleted run is never uploaded again.
func remove(dir string, log hclog.Logger) {
	if err := errors.Join(os.RemoveAll(filepath.Join(dir, runName)), allocdir.RemoveAll(filepath.Split(dir))); err != nil {
		log.Warn("failed to delete partial output or a log", "dir", dir, "error", err)
	}
}

// Pending reports whether any run awaits its first upload.
func Pending(stateDir string) bool {
	runs, _ := fs.Glob(os.DirFS(stateDir), filepath.Join(linkName, "*", "*.json")) // the pattern is valid
	runs = slices.DeleteFunc(runs, func(name string) bool { return strings.HasSuffix(filepath.Dir(name), deferredSuffix) })
	return len(runs) > 0 && writable(stateDir)
}

// writable is false on a disk that has become read-only. Its runs cannot be deleted, and must not suspend scale-in.
func writable(stateDir string) bool { return unix.Access(Dir(stateDir), unix.W_OK) == nil }

// Failing reports whether a failed upload is within its retry period. Call it after Pending, so as not to miss one that fails between the two.
func Failing(stateDir string) bool {
	return writable(stateDir) && slices.ContainsFunc(Deferred(stateDir), func(dir string) bool {
		info, err := os.Stat(dir)
		return err == nil && time.Since(info.ModTime()) <= gang.UploadRetryPeriod
	})
}

func upload(ctx context.Context, dir string, limits partial.Limits) error {
	if content, err := os.ReadFile(filepath.Join(dir, logName)); err == nil && json.Valid(content) {
		return uploadLog(ctx, dir, content, limits.Timeout)
	}
	r, err := readRun(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it is half deleted, or a log that a crash of the host has truncated
	} else if err != nil {
		return err
	}
	for i := range r.Dirs {
		r.Dirs[i].Base, r.Dirs[i].Name = dir, strconv.Itoa(i)
	}
	// Opening fails while a file store is not mounted.
	store, err := backoff.Retry(ctx, func() (*blob.Store, error) { return blob.Open(ctx, r.BlobURL) }, backoff.WithMaxElapsedTime(limits.Timeout))
	if err != nil {
		return err
	}
	defer store.Close()
	fd, err := unix.MemfdCreate(linkName, unix.MFD_CLOEXEC) // the run may have failed because the disk is full
	if err != nil {
		return err
	}
	u := partial.Upload{Limits: limits, Store: store, Gang: r.Gang, Attempt: r.Attempt, Member: r.Member, Staging: os.NewFile(uintptr(fd), linkName)}
	defer u.Staging.Close()
	return u.Run(ctx, func(ctx context.Context) *dirtar.Listing { return taskdir.ListOutput(ctx, r.Dirs) })
}
