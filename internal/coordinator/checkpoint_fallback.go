package coordinator

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

// A node may fail to restore a good checkpoint, so a gang falls back to an older one only on a second
// opinion: the leader's for damage, and another node's for a rejection.

const (
	// verifyAgain is how long the leader trusts a checkpoint that it has found intact.
	verifyAgain  = 30 * time.Minute
	noFreshStart = "a gang with resume_from does not start over"
)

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

// checkpointVerification is the leader's latest reading of a gang's checkpoint. After a failover, the
// gang just tries the checkpoint again.
type checkpointVerification struct {
	of       gang.Saved
	report   string // the node's error; empty unless the leader is reading
	intactAt time.Time
}

// damageReported ends the attempt. The next one starts once the leader has read the checkpoint.
func (c *Core) damageReported(g *entry, l *lane, why string) {
	s, finding := *g.resumed, "is intact, but a node could not read it"
	if v := &g.verification; v.of != s || c.now.Sub(v.intactAt) >= verifyAgain {
		*v, finding = checkpointVerification{of: s, report: why}, "could not be read, so the leader verifies it"
		c.act(VerifySaved{g.run(), s})
	}
	c.health.suspectStore(l.rec.Node)
	c.fail(g, failure.CheckpointUnreadable, c.checkpoints.noteError(g, "checkpoint at step %d %s: %s", s.Step, finding, why), l)
}

func (c *Core) savedVerified(in SavedVerified) {
	g := c.gangs.get(in.Run.Gang)
	if g == nil || g.verification.report == "" || g.rec.State.Terminal() {
		return
	}
	v := &g.verification
	switch {
	case errors.Is(in.Err, ErrCheckpointDamaged):
		g.rec.Unsave(v.of.Attempt, v.of.Step)
		c.checkpoints.noteFallback(g, v.of, v.report)
		g.resume()
	case in.Err != nil:
		c.note("failed to verify a checkpoint", "gang", g.rec.ID, "error", in.Err)
		c.checkpoints.noteError(g, "checkpoint at step %d could be neither read nor verified, and is kept: %s", v.of.Step, v.report)
	default:
		v.intactAt = c.now
		c.checkpoints.noteError(g, "checkpoint at step %d is intact, but a node could not read it: %s", v.of.Step, v.report)
	}
	v.report = ""
	if i := slices.IndexFunc(g.rec.Attempts, func(a gang.Attempt) bool { return a.N == in.Run.Attempt }); i >= 0 {
		g.rec.Attempts = slices.Clone(g.rec.Attempts) // copies of the record share it
		g.rec.Attempts[i].Why = g.rec.CheckpointError
	}
	c.touch(g)
	if g.rec.State == gang.Launching {
		c.continueStart(g)
	}
}

// checkpointRejected ends an attempt that refuses its checkpoint, without spending a retry. If a change
// of size may be the cause, the gang returns to the size at which it saved.
func (c *Core) checkpointRejected(g *entry, l *lane, why string) {
	s, current, kind := *g.resumed, g.rec.Members.GPUs(), failure.Kind("")
	switch {
	case s.GPUs != current && slices.ContainsFunc(g.spec.Elastic, func(size gang.Size) bool { return size.GPUs == s.GPUs }):
		g.rec.Rigid = true
		why = c.checkpoints.noteError(g, "checkpoint saved on %d GPUs cannot be restored on %d; resuming at the saved size with resizing disabled: %s", s.GPUs, current, why)
	case g.rec.Reject(s, l.rec.Node, slices.Contains(g.refusedNodes, l.rec.Node)):
		why = c.checkpoints.noteFallback(g, s, why)
	default:
		g.avoid(l.rec.Node)
		kind, why = failure.CheckpointRejected, c.checkpoints.noteError(g, "checkpoint at step %d was rejected; trying another node, if there is one: %s", s.Step, why)
	}
	if g.cause == causeGuessed { // a peer's error has already ended the attempt
		c.acquit(g, l, kind, why)
		return
	}
	g.failure = kind
	c.stop(g, gang.Preempting, "", why, l)
}

// noteFallback follows the removal of a checkpoint from the record, and says what happens next.
func (k *checkpointer) noteFallback(g *entry, from gang.Saved, why string) string {
	g.rec.Rigid = false
	next := "restarting from the beginning"
	if previous := g.rec.Newest(); previous != nil {
		next = fmt.Sprintf("resuming from step %d", previous.Step)
	} else if g.resumeFrom() != "" {
		next = "and " + noFreshStart
	}
	return k.noteError(g, "checkpoint at step %d is unusable, %s: %s", from.Step, next, why)
}
