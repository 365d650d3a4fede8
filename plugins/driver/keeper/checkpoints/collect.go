package checkpoints

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

const (
	// scansPerSettle is how many times the directories are scanned within checkpoint_settle.
	scansPerSettle = 5
	// idleScanInterval is the minimum time between scans while the program has not begun to save.
	idleScanInterval = time.Second
)

// collection performs one machine.Collect action. It signals the program to save if the program has a handler, and
// waits until a save is complete. It then uploads the save, or leaves it on the node.
type collection struct {
	machine.Collect
	*Dirs
	post     func(machine.Event)
	log      hclog.Logger
	release  <-chan machine.Release
	request  saveRequest
	reported machine.SaveObserved
	// released is the leader's order to upload. It is zero until the leader has chosen which state of the directories to save.
	released machine.Release
}

// Release lets the latest collection upload. It is called at most once per collection.
func (u *Uploader) Release(a machine.Release) { u.release <- a }

// Collect starts a collection.
func (u *Uploader) Collect(ctx context.Context, a machine.Collect, ranks []*process.Child) {
	u.release = make(chan machine.Release, 1)
	request := saveRequest{ranks: ranks, order: a, hasExited: make([]bool, len(ranks)), explicitSignals: machine.CheckpointSettings(u.Lane, a.Run).Chosen}
	c := &collection{Collect: a, Dirs: u.dirs.Load(), post: u.Post, log: u.Log, release: u.release, request: request}
	u.uploads.start(ctx, func(ctx context.Context) {
		shards := make([]*linkpb.Shard, len(ranks))
		err := c.run(ctx, shards)
		for local, shard := range shards {
			u.Post(machine.Uploaded{
				Attempt: machine.AttemptOf(a.Run), Step: a.Step, Round: a.Round, Local: local, Shard: shard,
				Err: err, Unsignalled: !c.request.state.Signalled, OnNode: c.staysLocal(),
			})
		}
	})
}

func (c *collection) run(ctx context.Context, shards []*linkpb.Shard) error {
	c.collectMu.Lock()
	defer c.collectMu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.node.Dirs) == 0 {
		return errors.New("the attempt has ended")
	}
	c.discardLocalSave()
	c.node.Begin(c.CommittedStep)
	if err := c.member.accessor.Do(func() error { return c.signal(ctx) }); err != nil {
		return err
	}
	c.applyRemovals(ctx)
	if err := c.member.accessor.Do(func() error { return c.awaitComplete(ctx) }); err != nil {
		return err
	}
	return c.upload(ctx, shards)
}

// scanBusy scans all directories, and describes a file that is being written, if any.
func (c *collection) scanBusy() (busy string, err error) {
	c.request.recordExits() // must precede the scan, so that the files of an exited rank are seen in their final state
	now := time.Now()
	isOpen, err := c.scan(now)
	if err != nil {
		return "", err
	}
	return c.node.BusyReason(now, isOpen), c.node.CheckShared()
}

// awaitNextScan reports the status if it has changed, and waits until the next scan is due. released is true if the
// leader has meanwhile ordered the upload.
func (c *collection) awaitNextScan(ctx context.Context, status machine.SaveObserved) (released bool, err error) {
	status.Attempt = machine.AttemptOf(c.Run)
	status.Step = c.Step
	status.Round = c.Round
	status.Request = c.request.state
	if status != c.reported {
		c.reported = status
		c.post(status)
	}
	wait := time.Until(c.nextScanAt)
	if status.Idle {
		wait = max(wait, idleScanInterval)
	}
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-time.After(wait):
		return false, nil
	case release := <-c.release:
		c.released = release
		return true, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// signal sends the checkpoint signal to the workers of all ranks, or to none. It first waits for any save in progress
// to finish, so that the earlier save is not mistaken for the response to the signal.
func (c *collection) signal(ctx context.Context) error {
	if !c.request.chooseSignal() {
		return nil
	}
	for {
		for _, dir := range c.node.Dirs {
			dir.DetectBackground(c.Run.GetWorld() == 1)
		}
		busy, err := c.scanBusy()
		err = errors.Join(err, ctx.Err())
		if err != nil {
			return err
		}
		if busy == "" {
			break
		}
		if _, err := c.awaitNextScan(ctx, machine.SaveObserved{Status: savedir.Status{Waiting: busy}}); err != nil {
			return err
		}
	}
	return c.request.send(func(workers [][]process.Ref) {
		c.node.MarkRequested(time.Now(), func(dir *savedir.Dir) (count int) {
			for _, local := range c.ranksOf(dir) {
				count += len(workers[local])
			}
			return count
		})
	})
}

// ranksOf returns the local ranks that use a directory.
func (c *collection) ranksOf(dir *savedir.Dir) (locals []int) {
	for local := range c.member.Ranks {
		if c.member.DirOf(c.member.First+local) == dir.Rank {
			locals = append(locals, local)
		}
	}
	return locals
}

// awaitComplete returns when the save has settled on all members.
func (c *collection) awaitComplete(ctx context.Context) error {
	for released := false; ; {
		if !c.request.state.Signalled && !released { // a program that saves by itself has logs too
			for _, dir := range c.node.Dirs {
				dir.DetectLogs()
			}
		}
		busy, err := c.scanBusy()
		if err != nil {
			return err
		}
		c.request.watchForHandlers()
		status := machine.SaveObserved{Status: savedir.Status{Waiting: busy}}
		if busy == "" {
			status = c.status()
		}
		switch {
		case released && busy != "":
			return fmt.Errorf("the program kept writing after its save had settled: %s", busy)
		case released && c.released.Version != status.Version:
			return errors.New("the program saved again before this node was told to upload")
		case released:
			return nil
		case status.Exited && status.Waiting != "" && !status.Idle:
			return fmt.Errorf("the program exited before its save was complete: %s", status.Waiting)
		}
		released, err = c.awaitNextScan(ctx, status)
		if err != nil {
			return err
		}
	}
}

// status returns the save status of a member whose directories are not busy.
func (c *collection) status() machine.SaveObserved {
	s := machine.SaveObserved{Exited: c.request.exited(), Crash: c.request.describeCrash()}
	s.Status = c.node.Status(savedir.Query{
		Due: c.request.responseDue(), Ended: c.request.endedAt,
		Finished: c.request.finished(),
		Exited:   func(dir *savedir.Dir) bool { return c.request.exited(c.ranksOf(dir)...) },
	})
	if rank := c.request.launcherOutlivingWorker(); rank >= 0 { // the worker may have crashed in mid-write
		s.Waiting = fmt.Sprintf("rank %d: a worker has exited and its launcher has not", rank)
	}
	return s
}
