package checkpoints

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

const (
	// scansPerSettle is how often the directories are read within checkpoint_settle during a save.
	scansPerSettle = 5
	// idleScanInterval is the least time between scans while the program has not begun to save.
	idleScanInterval = time.Second
)

// collection performs one Collect: it requests a save if the program has a handler, waits
// until a save is complete, and uploads it.
type collection struct {
	machine.Collect
	*Dirs
	post     func(machine.Event)
	log      hclog.Logger
	release  <-chan machine.Release
	request  saveRequest
	reported machine.SaveObserved
	// releasedVersion is the state of the directories that the leader has chosen; 0 for any.
	releasedVersion int64
}

// Release lets the latest collection upload. It is called at most once for each.
func (u *Uploader) Release(a machine.Release) { u.release <- a }

// Collect starts a collection.
func (u *Uploader) Collect(ctx context.Context, a machine.Collect, p Processes) {
	u.release = make(chan machine.Release, 1)
	request := saveRequest{Processes: p, order: a, gone: make([]bool, len(p.Ranks))}
	c := &collection{Collect: a, Dirs: u.dirs.Load(), post: u.Post, log: u.Log, release: u.release, request: request}
	u.uploads.begin(ctx, func(ctx context.Context) {
		shards := make([]*linkpb.Shard, len(p.Ranks))
		err := c.run(ctx, shards)
		for local, shard := range shards {
			u.Post(machine.Uploaded{
				Attempt: machine.AttemptOf(a.Run), Step: a.Step, Round: a.Round, Local: local, Shard: shard,
				Err: err, Unsignalled: !c.request.state.Signalled,
			})
		}
	})
}

func (c *collection) run(ctx context.Context, shards []*linkpb.Shard) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, dir := range c.dirs {
		dir.Begin(func(step int) bool { return c.CommittedStep < 0 || c.CommittedStep == step })
	}
	if err := c.signal(ctx); err != nil {
		return err
	}
	c.applyRemovals(ctx)
	if err := c.awaitComplete(ctx); err != nil {
		return err
	}
	return c.upload(ctx, shards)
}

// look reads all directories, and names a file that is being written, if any.
func (c *collection) look() (busy string, err error) {
	c.request.noteExits() // first, so that the files of an exited rank are seen in their final state
	now := time.Now()
	if err := c.scan(now); err != nil {
		return "", err
	}
	open := sync.OnceValue(func() map[process.FileID]bool { return process.OpenForWriting(c.request.All()) })
	for _, dir := range c.dirs {
		if why := dir.Busy(now, func(f process.FileID) bool { return open()[f] }); why != "" {
			return fmt.Sprintf("rank %d: %s", dir.Rank, why), nil
		}
	}
	return "", nil
}

// pause reports the status if it has changed, and waits until the next scan is due.
func (c *collection) pause(ctx context.Context, status machine.SaveObserved) (released bool, err error) {
	status.Attempt, status.Step, status.Round = machine.AttemptOf(c.Run), c.Step, c.Round
	status.Request = c.request.state
	if status != c.reported {
		c.reported = status
		c.post(status)
	}
	wait := c.member.Settings.Settle / scansPerSettle
	if status.Idle {
		wait = max(wait, idleScanInterval)
	}
	select {
	case <-time.After(max(wait, time.Until(c.restUntil))):
		return false, nil
	case release := <-c.release:
		c.releasedVersion = release.Version
		return true, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// signal sends the signal to the workers of all ranks, or to none. It first lets an earlier
// save finish, so that this is not mistaken for the answer.
func (c *collection) signal(ctx context.Context) error {
	if !c.request.prepare() {
		if c.request.state.Unhandled != "" && !c.Barrier { // this leader cannot wait for the program's own saves
			return fmt.Errorf(`%s; set checkpoint_signal to one that it handles, or to "none"`, c.request.state.Unhandled)
		}
		return nil
	}
	for {
		for _, dir := range c.dirs {
			dir.DetectBackground(c.Run.GetWorld() == 1)
		}
		busy, err := c.look()
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if busy == "" {
			break
		}
		if _, err := c.pause(ctx, machine.SaveObserved{Status: savedir.Status{Waiting: busy}}); err != nil {
			return err
		}
	}
	return c.request.send(func(workers [][]process.Ref) {
		for _, dir := range c.dirs {
			count := 0
			for _, local := range c.ranksOf(dir) {
				count += len(workers[local])
			}
			if count > 0 {
				dir.Request(count)
			}
		}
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

// awaitComplete returns when the save has settled here and, with a barrier, on all members.
func (c *collection) awaitComplete(ctx context.Context) error {
	for released := false; ; {
		busy, err := c.look()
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
		case released && c.releasedVersion != 0 && c.releasedVersion != status.Version:
			return errors.New("the program saved again before this node was told to upload")
		case released, !c.Barrier && status.Waiting == "":
			return nil
		case status.Exited && status.Waiting != "" && !(status.Idle && c.Barrier):
			return fmt.Errorf("the program exited before its save was complete: %s", status.Waiting)
		}
		if released, err = c.pause(ctx, status); err != nil {
			return err
		}
	}
}

// status combines the status of directories that are not busy.
func (c *collection) status() machine.SaveObserved {
	// Without a barrier, a rank that never writes cannot be told from a slow one.
	everyRankWrites := !c.Barrier || c.member.Settings.Layout == gang.LayoutAuto && slices.ContainsFunc(c.dirs[1:], (*savedir.Dir).Written)
	all := machine.SaveObserved{Exited: c.request.exited(), Crash: c.request.crash(), Warning: c.unstable, Unanswered: true}
	due := c.request.answerDue()
	all.Idle = !due
	for _, dir := range c.dirs {
		locals := c.ranksOf(dir)
		exited := c.request.exited(locals...)
		all.Unanswered = all.Unanswered && !dir.Answered()
		if (exited || !due) && !dir.Written() {
			dir.WithdrawRequest() // it may have saved on its own, or answered a peer's signal before it got ours
		}
		s := dir.Status(everyRankWrites)
		if !exited {
			all.Linger = max(all.Linger, s.Linger)
		}
		if c.request.launcherOutlivesWorker(locals) { // which may have crashed in mid-write
			s.Waiting = "a worker has exited and its launcher has not"
		}
		all.Written, all.Idle = all.Written || s.Written, all.Idle && s.Idle
		if s.Waiting != "" && all.Waiting == "" {
			all.Waiting = fmt.Sprintf("rank %d: %s", dir.Rank, s.Waiting)
		}
		all.Version = max(all.Version, dir.Version())
		if s.Written && dir.SettledAt().After(all.SettledAt) {
			all.SettledAt = dir.SettledAt()
		}
		if all.Warning == "" {
			all.Warning = dir.Warning()
		}
	}
	return all
}
