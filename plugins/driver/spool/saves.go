package spool

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/localsave"
)

// A local save is a checkpoint that a lane has left on its node for a later upload. It is a separate entry in the
// spool, which consists of a localsave.Set and the description of its run. After the upload, the set becomes one of
// the node's copies.

var (
	errUnflushed  = errors.New("its node restarted before the files were on its disk")
	errSuperseded = errors.New("the gang saved again before its upload began")
)

// keepSave moves the registered run's local save, if any, to the spool, and returns its files.
func keepSave(alloc allocdir.Dir, laneDir lane.Dir, r run) ([]localsave.File, error) {
	dir := alloc.LocalSave()
	set, err := localsave.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	err = os.Link(filepath.Join(alloc.CurrentRun(), runFile), filepath.Join(dir, runFile)) // needs no space
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	name := fmt.Sprintf("%d-%s", time.Now().UnixNano(), setName(r, savedSuffix))
	spool, err := ensureSpool(alloc, laneDir)
	if err := errors.Join(err, alloc.MoveOut(dir, filepath.Join(spool, name))); err != nil {
		return nil, err
	}
	return set.Files, nil
}

func isSave(dir string) bool { return strings.HasSuffix(entryName(dir), savedSuffix) }

// saveRetryInterval is short, because the leader abandons a save whose upload keeps failing.
const saveRetryInterval = 5 * time.Second

// serveSave guards a local save, and tries to upload it until that succeeds. An upload can take an hour, so it
// shares no queue with other entries.
func (u *Uploader) serveSave(ctx context.Context, dir string) {
	deferred := dir + deferredSuffix
	current := dir
	if exists(deferred) { // an earlier driver plugin has failed to upload it
		current = deferred
	}
	grantAccess(current)
	defer localsave.GuardSave(current).Close()
	if current == dir {
		u.uploadNew(ctx, dir)
	}
	for exists(deferred) && retry.Sleep(ctx, saveRetryInterval) == nil {
		if u.upload(ctx, deferred) == nil {
			return
		}
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// deliverSave uploads a local save, or reports to the leader that it is lost.
func (u *Uploader) deliverSave(ctx context.Context, dir string, r run, store *blob.Store) error {
	set, err := localsave.Open(dir)
	if errors.Is(err, fs.ErrNotExist) || err != nil && r.mayBeTruncated(dir) {
		return nil // the leader abandons a save that no node reports
	}
	if err != nil {
		return err
	}
	err = errUnflushed
	if !r.mayBeTruncated(dir) {
		err = u.uploadSave(ctx, set, r, store)
	}
	if !errors.Is(err, errUnflushed) && !errors.Is(err, errSuperseded) && !errors.Is(err, checkpoint.ErrOverwritten) {
		return err
	}
	u.Log.Warn("giving up a local save", "gang", r.Gang, "attempt", r.Attempt, "error", err)
	if err := checkpoint.PutLost(ctx, store, set.Save.Point, r.Member); err != nil {
		return err
	}
	return set.Discard()
}

func (u *Uploader) uploadSave(ctx context.Context, set *localsave.Set, r run, store *blob.Store) error {
	if err := set.Save.Plan.PutPlan(ctx, store, set.Save.Point, r.Member); err != nil {
		return err
	}
	checking, stop := context.WithCancel(ctx)
	var checker sync.WaitGroup
	defer checker.Wait()
	defer stop()
	if set.IsFromCurrentBoot() {
		checker.Go(func() { u.checkResumable(checking, set, store) })
	}
	if err := u.awaitTurn(ctx, set.Dir); err != nil {
		return err
	}
	return set.Upload(ctx, store, r.Member)
}

// checkResumable waits for the plans of all members, and then reports whether the gang can resume before the upload has ended.
func (u *Uploader) checkResumable(ctx context.Context, set *localsave.Set, store *blob.Store) {
	for delays := retry.Exponential(20*time.Millisecond, 5*time.Second); ; {
		resumable, err := set.Save.IsResumable(ctx, store)
		if err == nil {
			u.update(set.Dir, func(e *entry) { e.resumable = resumable })
			u.Changed()
			return
		}
		if retry.Sleep(ctx, delays.NextBackOff()) != nil {
			return
		}
	}
}

// awaitTurn makes a member's saves upload one at a time, so that a gang that is preempted often still gets durable
// checkpoints. Of the waiting saves, only the newest is uploaded.
func (u *Uploader) awaitTurn(ctx context.Context, dir string) error {
	for {
		older, newer := u.otherSaves(entryName(dir))
		switch {
		case !older:
			return nil
		case newer:
			return errSuperseded
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// otherSaves reports whether the same member has other saves whose first upload has not ended.
func (u *Uploader) otherSaves(name string) (older, newer bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	_, set, _ := strings.Cut(name, "-")
	for other, e := range u.entries {
		if _, otherSet, _ := strings.Cut(other, "-"); otherSet == set && e.run.Gang != "" && !e.failed {
			older = older || other < name
			newer = newer || other > name
		}
	}
	return older, newer
}
