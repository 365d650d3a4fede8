package coordinator

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

// A node may fail to restore a good checkpoint, so a gang falls back to an older one only on a second
// opinion: the leader's for damage, and another attempt's for a rejection.

// ErrCheckpointDamaged is wrapped if the leader finds a checkpoint missing or corrupt.
var ErrCheckpointDamaged = errors.New("the leader confirmed the damage")

// VerifySaved has the leader read the checkpoint from which a run failed to resume.
type VerifySaved struct {
	Run   Run
	Saved gang.Saved
}

// SavedVerified answers VerifySaved. Err is nil if the checkpoint is intact.
type SavedVerified struct {
	Run Run
	Err error
}

func (VerifySaved) action()  {}
func (SavedVerified) input() {}

// damageReport is a node's claim that awaits verification. After a failover, the gang just tries again.
type damageReport struct{ node, why string }

// damageReported ends the attempt. The gang is requeued once the leader has read the checkpoint.
func (c *Core) damageReported(g *entry, l *lane, why string) {
	g.damage = &damageReport{l.rec.Node, why}
	c.health.suspectStore(l.rec.Node)
	c.act(VerifySaved{g.run(), *g.resumed})
	c.failRestore(g, l, "", "checkpoint at step %d could not be read: %s", g.resumed.Step, why)
}

func (c *Core) savedVerified(in SavedVerified) {
	g := c.gangs.ofRun(in.Run)
	if g == nil || g.damage == nil || g.rec.State != gang.Preempting {
		return
	}
	report := *g.damage
	g.damage = nil
	if errors.Is(in.Err, ErrCheckpointDamaged) {
		g.rec.Unsave(g.resumed.Attempt, g.resumed.Step)
		c.fallBack(g, nil, report.why)
	} else {
		finding := "is intact, but a node could not read it"
		if in.Err != nil {
			finding = "could be neither read nor verified, and is kept"
			c.note("failed to verify a checkpoint", "gang", g.rec.ID, "error", in.Err)
		}
		c.failRestore(g, nil, failure.CheckpointUnreadable, "checkpoint at step %d %s: %s", g.resumed.Step, finding, report.why)
		g.avoid(report.node)
		g.rest(c.now.Add(gang.Pause(failure.CheckpointUnreadable.Streak(g.rec.Attempts))))
	}
	c.settle(g)
}

// checkpointRejected ends an attempt that refuses its checkpoint. If a change of size may be the
// cause, the gang returns to the size at which it saved.
func (c *Core) checkpointRejected(g *entry, l *lane, why string) {
	saved, current := g.resumed.GPUs, g.rec.Members.GPUs()
	switch {
	case saved != current && slices.ContainsFunc(g.spec.Elastic, func(s gang.Size) bool { return s.GPUs == saved }):
		g.rec.Rigid = true
		c.failRestore(g, l, "", "checkpoint saved on %d GPUs cannot be restored on %d; resuming at the saved size with resizing disabled: %s", saved, current, why)
	case g.rec.Reject(*g.resumed):
		c.fallBack(g, l, why)
	default:
		g.avoid(l.rec.Node)
		c.failRestore(g, l, failure.CheckpointRejected, "checkpoint at step %d was rejected; trying it once more: %s", g.resumed.Step, why)
	}
}

// fallBack follows the removal of the attempt's checkpoint from the record. Without an older one the
// gang starts over, unless its user asked to continue another gang's work.
func (c *Core) fallBack(g *entry, l *lane, why string) {
	g.rec.Rigid = false
	kind, next := failure.Kind(""), "restarting from the beginning"
	if previous := g.rec.Newest(); previous != nil {
		next = fmt.Sprintf("resuming from step %d", previous.Step)
	} else if g.resumeFrom() != "" {
		kind, next = failure.Fatal, "and a gang with resume_from does not start over"
	}
	c.failRestore(g, l, kind, "checkpoint at step %d is unusable, %s: %s", g.resumed.Step, next, why)
}

// failRestore ends the attempt without spending a retry, or corrects the reason if it has already ended.
func (c *Core) failRestore(g *entry, l *lane, kind failure.Kind, format string, args ...any) {
	why, active := c.checkpoints.noteError(g, format, args...), c.gangs.active(g.run()) != nil
	if g.cause == causeGuessed {
		c.acquit(g, l, kind, why)
	} else if !active {
		c.correct(g, l, kind, why)
	}
	if kind == failure.Fatal {
		c.fail(g, kind, why, l)
	} else if active {
		g.failure = kind
		c.stop(g, gang.Preempting, "", why, l)
	}
}
