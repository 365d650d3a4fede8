package keeper

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// scansPerSettle is how often the directories are read within checkpoint_settle.
const scansPerSettle = 5

// collector holds what the checkpoints of a run with protocol "none" have in common.
type collector struct {
	mu   sync.Mutex // held for a whole collection
	dirs []*savedir.Dir
	// release belongs to the keeper's loop, which closes it to lift the barrier.
	release chan struct{}
}

// collection performs one Collect. Its slices are indexed by local rank.
type collection struct {
	machine.Collect
	ranks    *ranks
	settings taskconfig.Checkpoint
	release  <-chan struct{}
	root     *os.Root
	dirs     []*savedir.Dir
	children []*process.Child
	workers  [][]process.Ref
	exited   []bool
	reported machine.SaveObserved
}

// beginCollect starts a collection in the background.
func (r *ranks) beginCollect(ctx context.Context, a machine.Collect) {
	r.collector.release = make(chan struct{})
	c := &collection{Collect: a, ranks: r, settings: machine.CheckpointSettings(r.cfg), release: r.collector.release, exited: make([]bool, r.cfg.Ranks())}
	r.mu.Lock()
	for local := range r.cfg.Ranks() {
		c.children = append(c.children, r.children[local])
	}
	r.mu.Unlock()
	r.uploads.begin(ctx, func(ctx context.Context) {
		r.collector.mu.Lock()
		defer r.collector.mu.Unlock()
		c.dirs = r.collector.dirs
		shards := make([]*linkpb.Shard, len(c.children))
		err := c.run(ctx, shards)
		for local, shard := range shards {
			r.post(machine.Uploaded{Attempt: machine.AttemptOf(a.Run), Step: a.Step, Round: a.Round, Local: local, Shard: shard, Err: err})
		}
	})
}

func (c *collection) run(ctx context.Context, shards []*linkpb.Shard) (err error) {
	if c.root, err = openDir(c.ranks.cfg.TaskDir, runCheckpointDir(c.Run)); err != nil {
		return err
	}
	defer c.root.Close()
	if err := c.signal(ctx); err != nil {
		return err
	}
	if err := c.awaitComplete(ctx); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	for local := range c.dirs {
		group.Go(func() (err error) {
			if shards[local], err = c.upload(ctx, local); err != nil {
				return fmt.Errorf("rank %d: %w", c.rank(local), err)
			}
			return nil
		})
	}
	return group.Wait()
}

func (c *collection) rank(local int) int { return int(c.Run.GetFirstRank()) + local }

// noteExits precedes each scan, so that the files of an exited rank are seen in their final state.
func (c *collection) noteExits() {
	for local, child := range c.children {
		select {
		case <-child.Done():
			c.exited[local] = true
		default:
		}
	}
}

// scan reads all directories, and names a file that is being written, if any.
func (c *collection) scan() (busy string, err error) {
	c.noteExits()
	now := time.Now()
	open := sync.OnceValue(func() map[string]bool { return process.OpenForWriting(c.ranks.remaining()) })
	isOpen := func(path string) bool {
		resolved, err := filepath.EvalSymlinks(filepath.Dir(path))
		return err == nil && open()[filepath.Join(resolved, filepath.Base(path))]
	}
	for local, dir := range c.dirs {
		if err := dir.Scan(c.root, now); err != nil {
			return "", fmt.Errorf("rank %d: %w", c.rank(local), err)
		}
		if why := dir.Busy(now, isOpen); why != "" && busy == "" {
			busy = fmt.Sprintf("rank %d: %s", c.rank(local), why)
		}
	}
	return busy, nil
}

// pause reports the status if it has changed, and waits until the next scan is due.
func (c *collection) pause(ctx context.Context, status machine.SaveObserved) (released bool, err error) {
	status.Attempt, status.Step, status.Round = machine.AttemptOf(c.Run), c.Step, c.Round
	if status != c.reported {
		c.reported = status
		c.ranks.post(status)
	}
	select {
	case <-time.After(c.settings.Settle / scansPerSettle):
		return false, nil
	case <-c.release:
		return true, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// awaitIdle lets an earlier save finish, so that it is not mistaken for the answer.
func (c *collection) awaitIdle(ctx context.Context, signal syscall.Signal) error {
	for _, dir := range c.dirs {
		dir.ResetBackground()
	}
	for {
		for _, dir := range c.dirs {
			if signal != 0 { // else any write may be the save
				dir.DetectBackground(c.Run.GetWorld() == 1)
			}
		}
		busy, err := c.scan()
		if busy == "" || err != nil {
			return errors.Join(err, ctx.Err())
		}
		if _, err := c.pause(ctx, machine.SaveObserved{Status: savedir.Status{Waiting: busy}}); err != nil {
			return err
		}
	}
}

// signal sends the signal to the workers of all ranks, or to none.
func (c *collection) signal(ctx context.Context) error {
	signal := c.Signal
	err := c.findWorkers(signal)
	if (err != nil || signal == 0) && c.Fallback != 0 && c.findWorkers(c.Fallback) == nil {
		signal, err = c.Fallback, nil
	}
	if err != nil {
		return err
	}
	if err := c.awaitIdle(ctx, signal); err != nil {
		return err
	}
	if c.findWorkers(signal) != nil {
		return nil // a peer's signal has meanwhile made the program save and shut down
	}
	for local, workers := range c.workers {
		if len(workers) > 0 {
			c.dirs[local].Request(len(workers))
		}
		for _, worker := range workers {
			if err := worker.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
				return fmt.Errorf("rank %d: signal process %d: %w", c.rank(local), worker.PID, err)
			}
		}
	}
	return nil
}

func (c *collection) findWorkers(signal syscall.Signal) error {
	c.noteExits()
	found := make([][]process.Ref, len(c.children))
	for local, child := range c.children {
		if signal == 0 || c.exited[local] {
			continue
		}
		var err error
		if found[local], err = process.Workers(c.ranks.programPID(child.PID), signal); err != nil {
			return fmt.Errorf(`rank %d: %w; unless the program is still starting, set the template's checkpoint_signal to one that it handles, or to "none" if it saves on its own`, c.rank(local), err)
		}
	}
	c.workers = found
	return nil
}

// awaitComplete returns when the save has settled here and, with a barrier, on all members.
func (c *collection) awaitComplete(ctx context.Context) error {
	for released := false; ; {
		busy, err := c.scan()
		if err != nil {
			return err
		}
		status := machine.SaveObserved{Status: savedir.Status{Waiting: busy}}
		switch {
		case released && busy != "":
			return fmt.Errorf("the program kept writing after its save had settled: %s", busy)
		case released:
			return nil
		case busy == "":
			status = c.status()
		}
		if status.Exited && status.Waiting != "" {
			return fmt.Errorf("the program exited before its save was complete: %s", status.Waiting)
		}
		if !c.Barrier && status.Waiting == "" {
			return nil
		}
		if released, err = c.pause(ctx, status); err != nil {
			return err
		}
	}
}

// status combines the status of directories that are not busy.
func (c *collection) status() machine.SaveObserved {
	// Without a barrier, a rank that never writes cannot be told from a slow one.
	everyRankWrites := !c.Barrier || c.settings.Layout == taskconfig.LayoutAuto && slices.ContainsFunc(c.dirs[1:], (*savedir.Dir).Written)
	all := machine.SaveObserved{Exited: true}
	for local, dir := range c.dirs {
		if c.exited[local] && !dir.Written() {
			dir.WithdrawRequest() // it may have answered a peer's signal before it got ours
		}
		s := dir.Status(everyRankWrites)
		if !c.exited[local] {
			all.Exited, all.Linger = false, max(all.Linger, s.Linger)
			if len(c.workers[local]) > 1 && slices.ContainsFunc(c.workers[local], func(w process.Ref) bool { return !w.Alive() }) {
				s.Waiting = "a worker has exited and its launcher has not" // it may have crashed in mid-write
			}
		}
		all.Written = all.Written || s.Written
		if s.Waiting != "" && all.Waiting == "" {
			all.Waiting = fmt.Sprintf("rank %d: %s", c.rank(local), s.Waiting)
		}
	}
	return all
}

func (c *collection) upload(ctx context.Context, local int) (_ *linkpb.Shard, err error) {
	snapshot, err := c.dirs[local].Snapshot(c.root)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.root.RemoveAll(snapshot.Name)) }()
	dir, err := c.root.OpenRoot(snapshot.Name)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	to, err := blob.Open(ctx, c.Run.GetBlobUrl())
	if err != nil {
		return nil, err
	}
	defer to.Close()
	point := checkpoint.Point{Gang: gang.ID(c.Run.GetGang()), Attempt: int(c.Run.GetAttempt()), Step: c.Step}
	shard, err := checkpoint.PutFiles(ctx, to, point, c.rank(local), dir, snapshot.Files)
	if err != nil {
		return nil, err
	}
	return shardOf(shard), snapshot.Verify(c.root)
}
