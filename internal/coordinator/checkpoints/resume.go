package checkpoints

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// listAgain is the pause after a gang's checkpoints could not be listed.
const listAgain = 5 * time.Second

// checkpointListing is the search for the checkpoints of Record.Unlisted. Commits reach Consul late,
// so the record can lack some after a failover or an unacknowledged commit.
type checkpointListing struct {
	calls int    // in flight
	cause string // of the latest failure
}

// list lists the current attempt, unless that is still waiting for the list of an earlier one.
func (k *Manager) list(g *tracked) {
	delete(k.unlisted, g.ID())
	g.listing.calls++
	k.step.Act(msg.FindSaved{Run: k.gangs.BeginListing(g.Gang)})
}

// SavedFound applies a listing. It returns the gang if its start has waited for that, or nil.
func (k *Manager) SavedFound(in msg.SavedFound) *gangs.Gang {
	g := k.track(k.gangs.Get(in.Run.Gang))
	if g == nil || !g.NeedsCheckpoints() || g.listing.calls == 0 {
		return nil
	}
	g.listing.calls--
	if g.listing.calls > 0 {
		return nil // a later call may find more
	}
	if in.Err != nil {
		k.step.Note("failed to list checkpoints; will retry", "gang", in.Run.Gang, "error", in.Err)
		g.listing.cause = step.Elide(in.Err.Error(), step.MaxCause)
		k.unlisted[g.ID()] = k.step.Now().Add(listAgain)
		k.step.Notify(g.ID())
		return nil
	}
	waited := g.awaitsCheckpoint()
	g.listing.cause = ""
	k.gangs.Committed(g.Gang, in.Saved...)
	k.gangs.Listed(g.Gang)
	k.Report(g.Gang)
	if waited {
		return g.Gang
	}
	return nil
}

// RetryListings skips running gangs, which need the result only once they have stopped.
func (k *Manager) RetryListings() {
	for _, id := range step.SortedKeys(k.unlisted) {
		switch g := k.track(k.gangs.Get(id)); {
		case g == nil || !g.NeedsCheckpoints():
			delete(k.unlisted, id)
		case g.State() != gang.Running && !k.step.Now().Before(k.unlisted[id]):
			k.list(g)
		}
	}
}

// Awaited says why a launching attempt does not know its checkpoint yet, or returns "".
// failing is true if the latest listing has failed.
func (k *Manager) Awaited(of *gangs.Gang) (why string, failing bool) {
	switch g := k.byGang[of]; {
	case g == nil || !g.awaitsCheckpoint():
		return "", false
	case g.verification.report != "":
		return "waiting for the leader to verify its checkpoint", g.listing.cause != ""
	default:
		return "waiting to list its checkpoints in the blob store: " + cmp.Or(g.listing.cause, "no response"), g.listing.cause != ""
	}
}

// awaitsCheckpoint reports whether a launching attempt does not know yet which checkpoint to resume
// from. If it took too old a one, its first commit would delete the newer ones.
func (g *tracked) awaitsCheckpoint() bool {
	return g.State() == gang.Launching && (g.verification.report != "" || g.Unlisted() != 0 && g.Unlisted() < g.Attempt())
}

// A node may fail to restore a good checkpoint, so a gang falls back to an older one only on a second
// opinion: the leader's for damage, and another node's for a rejection.

const (
	// verifyAgain is how long the leader trusts a checkpoint that it has found intact.
	verifyAgain = 30 * time.Minute
	// NoFreshStart explains why a gang fails once it has no usable checkpoint.
	NoFreshStart = "a gang with resume_from does not start over"
)

// checkpointVerification is the leader's latest reading of a gang's checkpoint. After a failover, the
// gang just tries the checkpoint again.
type checkpointVerification struct {
	of       gang.Saved
	report   string // the node's error; empty unless the leader is reading
	intactAt time.Time
}

// DamageReported returns why the attempt ends. The next one starts once the leader has read the checkpoint.
func (k *Manager) DamageReported(of *gangs.Gang, why string) string {
	g := k.track(of)
	s := *g.Resumed()
	finding := "is intact, but a node could not read it"
	if v := &g.verification; v.of != s || k.step.Now().Sub(v.intactAt) >= verifyAgain {
		*v = checkpointVerification{of: s, report: why}
		finding = "could not be read, so the leader verifies it"
		k.step.Act(msg.VerifySaved{Run: g.Run(), Saved: s})
	}
	return k.gangs.CheckpointFailed(of, "checkpoint at step %d %s: %s", s.Step, finding, why)
}

// SavedVerified applies a verification. It returns the gang if its start has waited for that, or nil.
func (k *Manager) SavedVerified(in msg.SavedVerified) *gangs.Gang {
	g := k.track(k.gangs.Get(in.Run.Gang))
	if g == nil || g.verification.report == "" || g.State().Terminal() {
		return nil
	}
	v := &g.verification
	switch {
	case errors.Is(in.Err, msg.ErrCheckpointDamaged):
		k.gangs.CheckpointDamaged(g.Gang, v.of)
		k.noteFallback(g.Gang, v.of, v.report)
	case in.Err != nil:
		k.step.Note("failed to verify a checkpoint", "gang", g.ID(), "error", in.Err)
		k.gangs.CheckpointFailed(g.Gang, "checkpoint at step %d could be neither read nor verified, and is kept: %s", v.of.Step, v.report)
	default:
		v.intactAt = k.step.Now()
		k.gangs.CheckpointFailed(g.Gang, "checkpoint at step %d is intact, but a node could not read it: %s", v.of.Step, v.report)
	}
	v.report = ""
	k.gangs.CheckpointVerified(g.Gang, in.Run.Attempt)
	if g.State() == gang.Launching {
		return g.Gang
	}
	return nil
}

// noteFallback follows the removal of a checkpoint from the record, and says what happens next.
func (k *Manager) noteFallback(g *gangs.Gang, from gang.Saved, why string) string {
	next := "restarting from the beginning"
	if previous := g.Newest(); previous != nil {
		next = fmt.Sprintf("resuming from step %d", previous.Step)
	} else if g.ResumeFrom() != "" {
		next = "and " + NoFreshStart
	}
	return k.gangs.CheckpointFailed(g, "checkpoint at step %d is unusable, %s: %s", from.Step, next, why)
}

// Rejected classifies an attempt that refuses its checkpoint on a node. If a change of size may be the
// cause, the gang returns to the size at which it saved.
func (k *Manager) Rejected(g *gangs.Gang, node, why string) (failure.Kind, string) {
	switch s, current := *g.Resumed(), g.Members().GPUs(); {
	case s.GPUs != current && slices.ContainsFunc(g.Spec().Elastic, func(size gang.Size) bool { return size.GPUs == s.GPUs }):
		k.gangs.DisableResizing(g)
		return "", k.gangs.CheckpointFailed(g, "checkpoint saved on %d GPUs cannot be restored on %d; resuming at the saved size with resizing disabled: %s",
			s.GPUs, current, why)
	case k.gangs.CheckpointRejected(g, s, node):
		return "", k.noteFallback(g, s, why)
	default:
		return failure.CheckpointRejected, k.gangs.CheckpointFailed(g, "checkpoint at step %d was rejected; trying another node, if there is one: %s", s.Step, why)
	}
}
