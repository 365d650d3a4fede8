package coordinator

import (
	"cmp"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// saveKeeper connects a real savedir.Node to the core, as the code that collects checkpoints in a real keeper does.
type saveKeeper struct {
	*simKeeper
	disk *memDisk
	node savedir.Node
	// order is the current save order, if its Step is not 0.
	order     msg.SaveRun
	term      uint64
	signalled bool
	// stale is true until the directory's current state has been reported.
	stale      bool
	reported   savedir.Status
	answer     msg.Input
	progressAt time.Time
	// uploadedAt is when the current upload ends, and returnsAt is when the current loss of contact ends. Each is
	// zero if there is none.
	uploadedAt, returnsAt time.Time
}

// restore fills a member's disk from a checkpoint, which is empty for a fresh start.
func (c *saveCase) restore(member int, trees []checkpoint.Tree) (*memDisk, savedir.Member, savedir.Plan) {
	disk := newMemDisk()
	m := savedir.Member{First: member, Ranks: 1, World: len(c.Files), Settings: c.settings}
	plan, err := m.Plan(trees, c.now)
	c.must(err)
	for _, f := range plan.Downloads {
		_, name, _ := strings.Cut(f.Path, savedir.Base+"/")
		disk.touch(c.now, name, false).save = int(f.Bytes)
	}
	return disk, m, plan
}

func (c *saveCase) newKeeper(member int, base *simKeeper, trees []checkpoint.Tree) *saveKeeper {
	disk, m, plan := c.restore(member, trees)
	dir, err := m.Track(member, disk, plan, false)
	c.must(err)
	return &saveKeeper{simKeeper: base, disk: disk, node: savedir.Node{Member: m, Dirs: []*savedir.Dir{dir}, Started: c.now}}
}

func (c *saveCase) handleOrder(base *simKeeper, a msg.SaveRun) {
	c.followAttempt()
	k := c.members[base.firstRank/8]
	switch repeated := a.Step == k.order.Step && k.term == c.fence; {
	case repeated && a.Collect && !k.order.Collect:
		k.order = a
		k.stale = true
	case repeated:
		c.answer(k, k.answer)
	case !a.Collect:
		k.order = a
		k.term = c.fence
		k.signalled = false
		k.stale = true
		k.answer = nil
		k.uploadedAt = time.Time{}
		k.node.Begin(a.CommittedStep)
	}
}

func (c *saveCase) answer(k *saveKeeper, in msg.Input) {
	k.answer = in
	if in != nil && !k.disconnected {
		c.post(string(k.lane), in)
	}
}

// scan is one tick of a keeper. It skips the scans that can find nothing.
func (c *saveCase) scan(k *saveKeeper) {
	age := c.now.Sub(k.disk.changedAt)
	changed := age < saveTick || age >= c.settings.Settle && age < c.settings.Settle+saveTick
	if changed || k.stale {
		found, err := k.node.Scan(c.now, k.disk.isOpen)
		c.must(err)
		if found.Files && !k.disconnected && c.now.Sub(k.progressAt) > 10*time.Second {
			k.progressAt = c.now
			c.post(string(k.lane), msg.KeeperCheckpointProgress{Keeper: k.id(), Run: k.run})
		}
	}
	switch {
	case !k.uploadedAt.IsZero() && !c.now.Before(k.uploadedAt):
		saved := msg.KeeperSaved{Keeper: k.id(), Run: k.run, Step: k.order.Step}
		for i := range k.uuids {
			saved.Shards = append(saved.Shards, msg.Shard{Rank: k.firstRank + i})
		}
		k.uploadedAt = time.Time{}
		c.answer(k, saved)
	case k.stale || changed && k.order.Step != 0 && !k.order.Collect:
		k.stale = false
		c.collect(k)
	}
}

func (c *saveCase) collect(k *saveKeeper) {
	requests := c.OnSignal && !k.order.Passive
	s := savedir.Status{Waiting: k.node.BusyReason(c.now, k.disk.isOpen)}
	if s.Waiting == "" {
		if requests && !k.signalled {
			k.node.MarkRequested(c.now, func(*savedir.Dir) int { return 1 })
			k.signalled = true
			c.requested = true
		}
		s = k.node.Status(savedir.Query{Due: requests, Exited: func(*savedir.Dir) bool { return false }})
	}
	switch {
	case k.order.Collect && s.Version != k.order.Version:
		c.answer(k, msg.KeeperCommitted{Keeper: k.id(), Run: k.run, Step: k.order.Step, Err: "the program saved again"})
	case k.order.Collect:
		tree := k.node.Dirs[0].Seal(k.order.Step)
		for i, f := range tree.Files {
			tree.Files[i].Bytes = int64(k.disk.files[f.Path].save)
		}
		c.uploads[saveUpload{k.run.Attempt, k.order.Step, k.node.First}] = tree
		k.uploadedAt = c.now.Add(upTo(c.rng, time.Second))
	case s != k.reported || k.answer == nil:
		k.reported = s
		c.answer(k, msg.KeeperSaveStatus{
			Keeper: k.id(), Run: k.run, Step: k.order.Step, Signalled: requests, HasHandler: c.OnSignal && !requests,
			Waiting: s.Waiting, Written: s.Written, Idle: s.Idle, Unanswered: s.Unanswered, Version: s.Version,
			SettledFor: c.now.Sub(cmp.Or(s.SettledAt, c.now)), Evidence: saves.Decode(s.Evidence),
		})
	}
}
