package keeper

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/process"
)

// A program that speaks no protocol is asked to save its state by a signal, and
// answers with a file: the newest complete one in a directory that is its own.

const (
	// envCheckpointDir names the directory.
	envCheckpointDir = "GANGD_CHECKPOINT_DIR"
	saveSignal       = syscall.SIGUSR1
	// filePoll is the pause between two looks for the file.
	filePoll    = 20 * time.Millisecond
	saveTimeout = 5 * time.Minute
)

// collect answers the action collect, for one rank.
func (r *ranks) collect(ctx context.Context, a Collect, local int) Uploaded {
	e := Uploaded{Attempt: attemptOf(a.Run), Step: a.Step, Local: local}
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	rank := int(a.Run.GetFirstRank()) + local
	shard, err := r.collectFile(ctx, a, local, rank)
	if err != nil {
		e.Err = fmt.Errorf("rank %d: %w", rank, err)
		return e
	}
	e.Shard = shardOf(shard)
	return e
}

func (r *ranks) collectFile(ctx context.Context, a Collect, local, rank int) (s checkpoint.Shard, err error) {
	dir, err := openDir(r.cfg.TaskDir, rankDir(a.Run, rank))
	if err != nil {
		return s, err
	}
	defer dir.Close()
	before, err := newestFile(dir)
	if err != nil {
		return s, err
	}
	r.mu.Lock()
	child := r.children[local]
	r.mu.Unlock()
	if err := askToSave(child); err != nil {
		return s, err
	}
	name, err := awaitFile(ctx, dir, before, child)
	if err != nil {
		return s, err
	}
	to, err := blob.Open(ctx, a.Run.GetBlobUrl())
	if err != nil {
		return s, err
	}
	defer to.Close()
	return putFile(ctx, to, checkpoint.Point{Gang: gang.ID(a.Run.GetGang()), Attempt: int(a.Run.GetAttempt()), Step: a.Step}, rank, dir, name)
}

// askToSave signals the first process of a rank, from the top, that handles the
// signal, since it would end any other: a launcher or a shell around the program.
func askToSave(child *process.Child) error {
	below, err := process.Descendants(child.PID)
	if err != nil {
		return err
	}
	for _, pid := range append([]int{child.PID}, pidsOf(below)...) {
		if !process.Handles(pid, saveSignal) {
			continue
		}
		if err := syscall.Kill(pid, saveSignal); err != nil {
			return fmt.Errorf("ask process %d to save its state: %w", pid, err)
		}
		return nil
	}
	return errors.New("no process of it handles SIGUSR1, by which gangd asks it to save its state")
}

func pidsOf(stats []process.Stat) []int {
	pids := make([]int, len(stats))
	for i, s := range stats {
		pids[i] = s.PID
	}
	return pids
}

// awaitFile returns the name of the newest file, once that is another than before.
func awaitFile(ctx context.Context, dir *os.Root, before fs.FileInfo, child *process.Child) (string, error) {
	tick := time.NewTicker(filePoll)
	defer tick.Stop()
	for {
		newest, err := newestFile(dir)
		if err != nil {
			return "", err
		}
		if newest != nil && !same(newest, before) {
			return newest.Name(), nil
		}
		select {
		case <-tick.C:
		case <-child.Done():
			return "", errors.New("it ended before it had saved its state")
		case <-ctx.Done():
			return "", fmt.Errorf("no complete file came into %s: %w", envCheckpointDir, ctx.Err())
		}
	}
}

// newestFile finds the newest complete file; nil for none. One that is being
// written has a name that begins with a dot, or ends in .tmp or .partial.
func newestFile(dir *os.Root) (fs.FileInfo, error) {
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil {
		return nil, fmt.Errorf("look for saved state: %w", err)
	}
	var newest fs.FileInfo
	for _, e := range entries { // by name
		if !e.Type().IsRegular() || strings.HasPrefix(e.Name(), ".") || slices.Contains([]string{".tmp", ".partial"}, filepath.Ext(e.Name())) {
			continue
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("look for saved state: %w", err)
		}
		if newest == nil || !info.ModTime().Before(newest.ModTime()) {
			newest = info
		}
	}
	return newest, nil
}

func same(a, b fs.FileInfo) bool {
	return b != nil && os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

// putFile stores a file as a rank's shard. It stays where it is.
func putFile(ctx context.Context, to *blob.Store, at checkpoint.Point, rank int, dir *os.Root, name string) (s checkpoint.Shard, err error) {
	if strings.ToValidUTF8(name, "") != name {
		return s, fmt.Errorf("the name of the file %q is no UTF-8", name)
	}
	_, f, err := openBelow(dir, "", name)
	if err != nil {
		return s, err
	}
	defer f.Close()
	before, err := f.Stat()
	if err == nil {
		err = f.Sync() // it may be all that is left of the run
	}
	if err != nil {
		return s, fmt.Errorf("save %s: %w", name, err)
	}
	if s, err = checkpoint.Put(ctx, to, at, rank, f); err != nil {
		return s, err
	}
	if after, err := f.Stat(); err != nil || !same(after, before) {
		return s, errors.Join(err, fmt.Errorf("%s changed while it was read: write it under a name that begins with a dot, and rename it when it is complete", name))
	}
	s.Name = name
	return s, nil
}

// rankDir is a rank's own directory for its state, below the task's.
func rankDir(run *linkpb.Run, rank int) string {
	return filepath.Join(runCheckpointDir(run), fmt.Sprintf("rank-%d", rank))
}

// putBack makes the checkpoint directories of the lane's ranks.
func (r *ranks) putBack(run *linkpb.Run, _ fetched) error {
	for local := range r.cfg.Ranks() {
		if err := makeDir(r.cfg.TaskDir, rankDir(run, int(run.GetFirstRank())+local), r.user); err != nil {
			return err
		}
	}
	return nil
}
