package coordinator

import (
	"fmt"
	"time"
)

// KeeperCheckpointProgress says that a lane has recently written, uploaded or downloaded
// checkpoint data.
type KeeperCheckpointProgress struct {
	Keeper
	Run Run
}

func (KeeperCheckpointProgress) input() {}

// progressed extends the deadline of the save or restore that a lane is working on.
func (k *checkpointer) progressed(l *lane, in KeeperCheckpointProgress) {
	g := k.gangs.active(in.Run)
	if g == nil || l.laneRun() != in.Run {
		return
	}
	deadline := k.now.Add(g.spec.StallTimeout())
	if l.prefetching() {
		g.readyBy = deadline
	}
	s := g.saving
	if s == nil || s.shards[l.rec.Member] != nil {
		return
	}
	postpone(&s.by, deadline)
	if g.grace.is(gracePatient) || g.grace.is(graceStraggler) { // no other gang waits for the GPUs
		postpone(&g.grace.by, deadline)
	}
	if g.watch != nil {
		g.watch.SaveProgressed(k.now)
	}
}

func postpone(deadline *time.Time, to time.Time) {
	if to.After(*deadline) {
		*deadline = to
	}
}

// noteError records and returns why a save or restore failed. Like a checkpoint, it is written
// with the next change of the record, so that repeated failures cost Consul nothing.
func (k *checkpointer) noteError(g *entry, format string, args ...any) string {
	g.rec.CheckpointError = clip(fmt.Sprintf(format, args...))
	k.act(Changed{g.rec.ID})
	return g.rec.CheckpointError
}
