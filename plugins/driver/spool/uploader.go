package spool

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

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
)

// Serve uploads the spooled runs, the oldest first, and deletes them, until ctx ends. It calls changed before and after each.
func Serve(ctx context.Context, stateDir string, limits partial.Limits, changed func(), log hclog.Logger) {
	var uploads errgroup.Group
	uploads.SetLimit(maxUploads)
	defer uploads.Wait()
	for started := map[string]bool{}; retry.Sleep(ctx, pollInterval) == nil; {
		spool, _ := os.Readlink(filepath.Join(stateDir, linkName))
		entries, err := os.ReadDir(spool)
		if err != nil {
			continue // there is none before the first run
		}
		present := make(map[string]bool)
		for _, entry := range entries {
			name := entry.Name()
			present[name] = started[name] || uploads.TryGo(func() error {
				changed()
				defer changed()
				err := upload(ctx, filepath.Join(spool, name), limits)
				if ctx.Err() != nil {
					return nil // the next call repeats it
				}
				// The description goes first, so that a half-deleted run is never uploaded again.
				if err := errors.Join(err, os.RemoveAll(filepath.Join(spool, name, runName)), allocdir.RemoveAll(spool, name)); err != nil {
					log.Warn("failed to upload or delete partial output or a log", "dir", name, "error", err)
				}
				return nil
			})
		}
		started = present
	}
}

// Pending reports whether any run has yet to be uploaded. On a disk that has become read-only, runs
// cannot be deleted, and would suspend scale-in forever.
func Pending(stateDir string) bool {
	runs, _ := fs.Glob(os.DirFS(stateDir), filepath.Join(linkName, "*", "*.json")) // the pattern is valid
	return len(runs) > 0 && unix.Access(filepath.Join(stateDir, linkName), unix.W_OK) == nil
}

func upload(ctx context.Context, dir string, limits partial.Limits) error {
	if content, err := os.ReadFile(filepath.Join(dir, logName)); err == nil {
		return uploadLog(ctx, content, limits.Timeout)
	}
	r, err := readRun(dir)
	if err != nil {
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
