package spool

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

const (
	// flushDelay delays flushing a run to disk, so that files that are uploaded immediately need no flush.
	flushDelay = time.Second
	// announceDelay delays announcing an upload in the blob store, so that a quick upload needs no announcement. It
	// applies after a success, when the gang waits for the upload.
	announceDelay = 20 * time.Second
)

// deliver uploads a spooled run.
func deliver(ctx context.Context, dir string, r run, store *blob.Store) error {
	var outcome Outcome
	if content, err := os.ReadFile(filepath.Join(dir, outcomeFile)); err == nil && json.Unmarshal(content, &outcome) != nil {
		outcome = Outcome{} // a crash of the host has truncated the file
	}
	ref := delivery.Ref{Gang: r.Gang, Attempt: r.Attempt, Member: r.Member}
	unflushed := r.mayBeTruncated(dir)
	if unflushed { // a crash may have undone the entry's deletion, and its files must not replace complete ones
		if _, err := delivery.Read(ctx, store, ref); !errors.Is(err, blob.ErrNotFound) {
			return err
		}
	}

	announcing, stop := context.WithCancel(ctx)
	var announcer sync.WaitGroup
	defer announcer.Wait()
	defer stop()
	announcer.Go(func() {
		var delay time.Duration
		if outcome.Succeeded {
			delay = announceDelay
		}
		delivery.Announce(announcing, store, ref, delay)
	})

	grantAccess(dir)
	output, checkpoints := r.spooledDirs(dir)
	if outcome.Final != nil && !unflushed {
		if err := putFinal(ctx, store, ref, *outcome.Final, checkpoints); err != nil {
			return fmt.Errorf("store the final checkpoint: %w", err)
		}
		checkpoints = nil
	}
	var isSaved func(string, fs.DirEntry) bool
	if outcome.Restarts && len(checkpoints) > 0 {
		saved, err := checkpoint.NewestFiles(ctx, store, r.Gang)
		if err != nil {
			return err
		}
		for _, f := range outcome.Saved {
			saved = append(saved, checkpoint.File{Path: f.Path, Modified: f.Modified, Content: checkpoint.Content{Bytes: f.Bytes}})
		}
		isSaved = savedFileMatcher(saved)
	}

	u := delivery.Upload{Ref: ref, Unflushed: unflushed}
	u.Files = taskdir.ListOutput(ctx, output, nil)
	defer u.Files.Close()
	if outcome.Unmoved != "" {
		u.Files.Skip(".", errors.New(outcome.Unmoved))
	}
	u.Checkpoint = taskdir.ListOutput(ctx, checkpoints, isSaved)
	defer u.Checkpoint.Close()
	return cmp.Or(context.Cause(ctx), u.Put(ctx, store)) // a listing that was interrupted lacks files
}

// spooledDirs returns the run's directories at their locations in its spool entry.
func (r run) spooledDirs(dir string) (output, checkpoints []taskdir.OutputDir) {
	for i, d := range r.Dirs {
		d.Base = dir
		d.Name = strconv.Itoa(i)
		if _, err := os.Lstat(filepath.Join(d.Base, d.Name)); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if d.Kind == taskdir.KindCheckpoint {
			checkpoints = append(checkpoints, d)
		} else {
			output = append(output, d)
		}
	}
	return output, checkpoints
}

func putFinal(ctx context.Context, store *blob.Store, ref delivery.Ref, plan checkpoint.PartPlan, dirs []taskdir.OutputDir) error {
	roots := make(map[int]*os.Root)
	for _, d := range dirs {
		root, err := taskdir.Open(d.Base, d.Name)
		if err != nil {
			return err
		}
		defer root.Close()
		roots[d.Rank] = root
	}
	return plan.PutFinal(ctx, store, checkpoint.FinalPoint(ref.Gang, ref.Attempt), ref.Member, func(rank int, path string) (*os.File, error) {
		if roots[rank] == nil {
			return nil, fs.ErrNotExist
		}
		_, f, err := taskdir.OpenFile(roots[rank], "", path)
		return f, err
	})
}

// savedFileMatcher returns a predicate for the files and links that are in saved with the same version.
func savedFileMatcher(saved []checkpoint.File) func(name string, entry fs.DirEntry) bool {
	type version struct {
		path     string
		modified int64
	}
	sizes := make(map[version]int64)
	for _, f := range saved {
		sizes[version{f.Path, f.Modified}] = f.Bytes
	}
	return func(name string, entry fs.DirEntry) bool {
		info, err := entry.Info()
		if err != nil || entry.IsDir() {
			return false
		}
		size, isSaved := sizes[version{name, info.ModTime().UnixNano()}]
		return isSaved && (size == info.Size() || !entry.Type().IsRegular())
	}
}

// grantAccess lets a driver plugin without root read and delete files whose permissions deny that to their owner.
func grantAccess(dir string) {
	if os.Geteuid() == 0 {
		return
	}
	// The upload reports what stays unreadable.
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, _ error) error {
		info, err := os.Lstat(path)
		if err != nil {
			return nil
		}
		needed := fs.FileMode(0o400)
		if info.IsDir() {
			needed = 0o700
		}
		if info.Mode()&needed != needed {
			_ = os.Chmod(path, info.Mode()|needed)
		}
		return nil
	})
}

// flush writes a spooled run to the disk unless ctx ends first, so that it survives a crash of the host.
func flush(ctx context.Context, path string, r run) {
	dir, err := os.Open(path)
	if err != nil {
		return
	}
	defer dir.Close()
	if r.mayBeTruncated(path) || retry.Sleep(ctx, flushDelay) != nil || unix.Syncfs(int(dir.Fd())) != nil {
		return
	}
	// The entry may have been renamed or deleted meanwhile.
	if marker, err := unix.Openat(int(dir.Fd()), flushedFile, unix.O_CREAT|unix.O_WRONLY|unix.O_CLOEXEC, 0o600); err == nil {
		_ = unix.Fsync(marker)
		unix.Close(marker)
	}
}

// mayBeTruncated reports whether the host has restarted before the run's files were flushed.
func (r run) mayBeTruncated(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, flushedFile))
	return err != nil && r.BootID != "" && r.BootID != link.BootID()
}
