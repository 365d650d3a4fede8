package spool

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/localsave"
)

const (
	// pollInterval is how often the spool is scanned for entries that no file system event has announced.
	pollInterval = 250 * time.Millisecond
	maxUploads   = 8
	// deferredSuffix marks an entry whose upload has failed.
	deferredSuffix   = ".deferred"
	deferredInterval = time.Minute
	// recoveryTime is how long a retry runs without a problem before the upload counts as working again.
	recoveryTime = 10 * time.Second
	// maxReported and maxProblems keep the list of uploads within the size of a node's report.
	maxReported, maxProblems = 8000, 200
)

// Uploader uploads a node's spooled runs and logs, and deletes them afterwards. It retries each upload until it succeeds.
type Uploader struct {
	StateDir string
	// OutageTimeout is how long an upload waits for the blob store before it counts as failed.
	OutageTimeout time.Duration
	// Changed is called when the result of Uploads, HasPendingUploads or HasFailingUploads may have changed.
	Changed func()
	Log     hclog.Logger

	mu sync.Mutex
	// entries holds the runs and logs that are in the spool, keyed by their names without deferredSuffix.
	entries map[string]*entry
}

// entry is a directory in the spool.
type entry struct {
	run run // zero for a log
	// release is called once the entry is uploaded.
	release context.CancelFunc
	// saveStep is 0 unless the entry is a local save.
	saveStep int
	// The Uploader's mutex guards the fields below.
	started, failed bool
	problem         string
	// progressingSince is when the upload's latest problem ended, or zero.
	progressingSince time.Time
	// resumable is as in linkpb.PendingUpload.
	resumable bool
}

// isFailing reports whether the upload has failed, and no retry is making progress.
func (e *entry) isFailing() bool {
	return e.failed && (e.progressingSince.IsZero() || time.Since(e.progressingSince) < recoveryTime)
}

// Serve uploads the oldest entries first, until ctx ends.
func (u *Uploader) Serve(ctx context.Context) {
	var uploads errgroup.Group
	uploads.SetLimit(maxUploads)
	defer uploads.Wait()
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { u.retryDeferred(ctx) })
	background.Go(func() { trimCopies(ctx, u.StateDir) })

	changes := newWatcher()
	defer changes.close()
	for ctx.Err() == nil {
		spool, _ := os.Readlink(Dir(u.StateDir)) // the spool does not exist before the first run
		for _, name := range u.scan(ctx, spool) {
			dir := filepath.Join(spool, name)
			if isSave(dir) {
				background.Go(func() { u.serveSave(ctx, dir) })
			} else if !uploads.TryGo(func() error { u.uploadNew(ctx, dir); return nil }) {
				continue
			}
			u.update(name, func(e *entry) { e.started = true })
		}
		changes.wait(ctx, spool, pollInterval)
	}
}

// scan updates the entries, and returns the names of those whose first upload has not begun.
func (u *Uploader) scan(ctx context.Context, spool string) (waiting []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	files, _ := os.ReadDir(spool)
	present := make(map[string]*entry)
	for _, file := range files {
		name, deferred := strings.CutSuffix(file.Name(), deferredSuffix)
		if name == exitsDir || name == copiesDir {
			continue
		}
		e := u.entries[name]
		if e == nil {
			e = newEntry(ctx, filepath.Join(spool, file.Name()))
			e.failed = deferred
			e.started = deferred && !isSave(name)
			u.Changed()
		}
		present[name] = e
		if !e.started {
			waiting = append(waiting, name)
		}
	}
	u.entries = present
	return waiting
}

func newEntry(ctx context.Context, dir string) *entry {
	r, err := readRun(dir)
	r.Dirs = nil // their baselines can be large
	flushing, release := context.WithCancel(ctx)
	if err == nil {
		go flush(flushing, dir, r)
	}
	e := &entry{run: r, release: release}
	if set, err := localsave.Open(dir); err == nil {
		e.saveStep = set.Save.Point.Step
	}
	return e
}

// entryName returns the key in Uploader.entries of a directory in the spool.
func entryName(dir string) string { return strings.TrimSuffix(filepath.Base(dir), deferredSuffix) }

func (u *Uploader) update(dir string, change func(*entry)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if e := u.entries[entryName(dir)]; e != nil {
		change(e)
	}
}

// Uploads lists the runs that are not in the blob store yet, the newest first.
func (u *Uploader) Uploads() []*linkpb.PendingUpload {
	u.mu.Lock()
	defer u.mu.Unlock()
	var uploads []*linkpb.PendingUpload
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(u.entries))) {
		e := u.entries[name]
		if e.run.Gang == "" || len(uploads) == maxReported {
			continue
		}
		upload := &linkpb.PendingUpload{Gang: string(e.run.Gang), Attempt: uint32(e.run.Attempt), Failing: e.isFailing()}
		upload.Member = uint32(e.run.Member)
		upload.SaveStep = uint32(e.saveStep)
		upload.Resumable = e.resumable
		if len(uploads) < maxProblems {
			upload.Problem = e.problem
		}
		uploads = append(uploads, upload)
	}
	return uploads
}

func (u *Uploader) uploadNew(ctx context.Context, dir string) {
	err := u.upload(ctx, dir)
	if err == nil || ctx.Err() != nil { // the next driver plugin repeats an interrupted upload
		return
	}
	u.mu.Lock() // a scan could miss an entry that is being renamed
	err = errors.Join(err, os.Chtimes(dir, time.Time{}, time.Now()), os.Rename(dir, dir+deferredSuffix))
	u.mu.Unlock()
	u.update(dir, func(e *entry) { e.failed = true })
	u.Changed()
	u.Log.Warn("failed to upload a run's files or log; will retry", "dir", dir, "error", err)
}

// retryDeferred repeats failed uploads one at a time, so that they cannot hold up new ones.
func (u *Uploader) retryDeferred(ctx context.Context) {
	for retry.Sleep(ctx, deferredInterval) == nil {
		for _, dir := range FailedDirs(u.StateDir) {
			if !isSave(dir) {
				_ = u.upload(ctx, dir) // the error is recorded in the entry
			}
		}
	}
}

// upload stores an entry, and deletes it.
func (u *Uploader) upload(ctx context.Context, dir string) error {
	setProblem := func(err error) { u.setProblem(dir, err) }
	if err := u.uploadEntry(ctx, dir, setProblem); err != nil {
		setProblem(err)
		return err
	}
	// The description is deleted first, so that a half-deleted run is never uploaded again.
	err := os.RemoveAll(filepath.Join(dir, runFile))
	u.update(dir, func(e *entry) {
		e.run = run{}
		e.release()
	})
	u.Changed()
	if localsave.Exists(dir) {
		_, name, _ := strings.Cut(entryName(dir), "-")
		_ = addCopy(filepath.Dir(dir), name, func(to string) error { return os.Rename(dir, to) }) // on failure, the set is deleted
	}
	if err := errors.Join(err, allocdir.RemoveAll(filepath.Split(dir))); err != nil {
		u.Log.Warn("failed to delete a run's files or log after their upload", "dir", dir, "error", err)
	}
	u.Changed()
	return nil
}

func (u *Uploader) setProblem(dir string, err error) {
	problem := ""
	if err != nil {
		problem = fmt.Sprintf("%.200s", strings.ToValidUTF8(err.Error(), "?"))
	}
	u.update(dir, func(e *entry) {
		if (e.problem == "") != (problem == "") {
			u.Changed()
		}
		e.problem = problem
		e.progressingSince = time.Time{}
		if problem == "" {
			e.progressingSince = time.Now()
		}
	})
}

// uploadEntry uploads one entry. It calls onOutage with the cause while the blob store is unavailable, and with nil afterwards.
func (u *Uploader) uploadEntry(ctx context.Context, dir string, onOutage func(error)) error {
	outageTimeout := u.OutageTimeout
	if content, err := os.ReadFile(filepath.Join(dir, logFile)); err == nil && json.Valid(content) {
		return uploadLog(ctx, dir, content, outageTimeout)
	}
	r, err := readRun(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the entry is half deleted, or is a log that a crash of the host has truncated
	} else if err != nil {
		return err
	}

	// Opening fails while a file store is not mounted.
	store, err := backoff.Retry(ctx, func() (*blob.Store, error) {
		store, err := blob.Open(ctx, r.BlobURL)
		onOutage(err)
		return store, err
	}, backoff.WithBackOff(retry.Exponential(pollInterval, 5*time.Second)), backoff.WithMaxElapsedTime(outageTimeout))
	if err != nil {
		return err
	}
	defer store.Close()

	ctx, stop := limitOutages(ctx, outageTimeout, onOutage)
	defer stop()
	put := deliver
	if isSave(dir) {
		put = u.deliverSave
	}
	if err := put(ctx, dir, r, store); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// limitOutages returns a context whose requests outlast an outage of the blob store, up to a limit.
func limitOutages(ctx context.Context, limit time.Duration, onOutage func(error)) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var timer *time.Timer
	notify := func(err error) { // its calls do not overlap
		onOutage(err)
		switch {
		case err != nil && timer == nil:
			timer = time.AfterFunc(limit, func() { cancel(err) })
		case err == nil && timer != nil:
			timer.Stop()
			timer = nil
		}
	}
	return blob.WithOutageWait(ctx, notify), func() { cancel(nil) }
}
