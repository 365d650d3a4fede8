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

// listBackoff is the delay before retrying a failed listing of a gang's checkpoints.
const listBackoff = 5 * time.Second

// checkpointListing tracks the search of the blob store for the checkpoints of the attempt Record.Unlisted. A commit
// causes no immediate write to Consul, so the record can lack checkpoints after a failover or an unacknowledged
// commit.
type checkpointListing struct {
	calls int    // the number of listings in flight
	cause string // the error of the latest failure
}

// listCheckpoints requests the list of the current attempt's checkpoints, or of an earlier attempt's if that list is still missing.
func (m *Manager) listCheckpoints(g *tracked) {
	delete(m.listRetryAt, g.ID())
	g.listing.calls++
	m.step.AddAction(msg.FindSaved{Run: m.gangs.BeginListing(g.Gang)})
}

// HandleListResult applies a listing. It returns the gang if its start was waiting for the listing, or nil.
func (m *Manager) HandleListResult(in msg.SavedFound) *gangs.Gang {
	g := m.track(m.gangs.Get(in.Run.Gang))
	if g == nil || !g.NeedsCheckpoints() || g.listing.calls == 0 {
		return nil
	}
	g.listing.calls--
	if g.listing.calls > 0 {
		return nil // wait for the later listing, which may find more
	}
	if in.Err != nil {
		m.step.Log("failed to list checkpoints; will retry", "gang", in.Run.Gang, "error", in.Err)
		g.listing.cause = step.Elide(in.Err.Error(), step.MaxCause)
		m.listRetryAt[g.ID()] = m.step.Now().Add(listBackoff)
		m.step.Notify(g.ID())
		return nil
	}
	waited := g.awaitsCheckpoint()
	g.listing.cause = ""
	m.gangs.AddCommittedCheckpoints(g.Gang, in.Saved...)
	m.gangs.MarkCheckpointsListed(g.Gang)
	m.ReportToEngine(g.Gang)
	if waited {
		return g.Gang
	}
	return nil
}

// RetryListings retries the failed listings that are due. It skips running gangs, which need the result only once
// they have stopped.
func (m *Manager) RetryListings() {
	for _, id := range step.SortedKeys(m.listRetryAt) {
		switch g := m.track(m.gangs.Get(id)); {
		case g == nil || !g.NeedsCheckpoints():
			delete(m.listRetryAt, id)
		case g.State() != gang.Running && !m.step.Now().Before(m.listRetryAt[id]):
			m.listCheckpoints(g)
		}
	}
}

// ResumeWaitReason returns why a launching attempt does not know its checkpoint yet, or "". failing is true if the
// latest listing has failed.
func (m *Manager) ResumeWaitReason(target *gangs.Gang) (why string, failing bool) {
	switch g := m.byGang[target]; {
	case g == nil || !g.awaitsCheckpoint():
		return "", false
	case g.verification.report != "":
		return "waiting for the leader to verify its checkpoint", g.listing.cause != ""
	default:
		return "waiting to list its checkpoints in the blob store: " + cmp.Or(g.listing.cause, "no response"), g.listing.cause != ""
	}
}

// awaitsCheckpoint reports whether a launching attempt does not know yet which checkpoint to resume from. The attempt
// must wait: if it resumed from an older checkpoint, its first commit would delete the newer ones.
func (g *tracked) awaitsCheckpoint() bool {
	return g.State() == gang.Launching && (g.verification.report != "" || g.UnlistedAttempt() != 0 && g.UnlistedAttempt() < g.Attempt())
}

// A node may fail to restore a good checkpoint. A gang therefore falls back to an older checkpoint only once the
// failure is confirmed. If a node reports damage, the leader verifies the checkpoint. If a runner rejects the
// checkpoint, a second node must reject it too.

const (
	// verificationTTL is how long the leader trusts a checkpoint that it has found intact.
	verificationTTL = 30 * time.Minute
	// NoFreshStartReason explains why a gang with resume_from fails once it has no usable checkpoint.
	NoFreshStartReason = "a gang with resume_from does not start over"
)

// checkpointVerification is the leader's latest verification of a gang's checkpoint. It is not stored: after a
// failover, the gang just tries the checkpoint again.
type checkpointVerification struct {
	saved    gang.Saved
	report   string // the node's error; empty unless a verification is in progress
	intactAt time.Time
}

// HandleDamageReport handles a node's report of a damaged checkpoint, and returns the attempt's stop reason. The next
// attempt starts once the leader has verified the checkpoint.
func (m *Manager) HandleDamageReport(target *gangs.Gang, why string) string {
	g := m.track(target)
	s := *g.ResumeCheckpoint()
	finding := "is intact, but a node could not read it"
	if v := &g.verification; v.saved != s || m.step.Now().Sub(v.intactAt) >= verificationTTL {
		*v = checkpointVerification{saved: s, report: why}
		finding = "could not be read, so the leader verifies it"
		m.step.AddAction(msg.VerifySaved{Run: g.Run(), Saved: s})
	}
	return m.gangs.RecordCheckpointError(target, "checkpoint at step %d %s: %s", s.Step, finding, why)
}

// HandleVerifyResult applies a verification. It returns the gang if its start was waiting for the verification, or nil.
func (m *Manager) HandleVerifyResult(in msg.SavedVerified) *gangs.Gang {
	g := m.track(m.gangs.Get(in.Run.Gang))
	if g == nil || g.verification.report == "" || g.State().Terminal() {
		return nil
	}
	v := &g.verification
	switch {
	case errors.Is(in.Err, msg.ErrCheckpointDamaged):
		m.gangs.RecordCheckpointDamage(g.Gang, v.saved)
		m.recordFallback(g.Gang, v.saved, v.report)
	case in.Err != nil:
		m.step.Log("failed to verify a checkpoint", "gang", g.ID(), "error", in.Err)
		m.gangs.RecordCheckpointError(g.Gang, "checkpoint at step %d could be neither read nor verified, and is kept: %s", v.saved.Step, v.report)
	default:
		v.intactAt = m.step.Now()
		m.gangs.RecordCheckpointError(g.Gang, "checkpoint at step %d is intact, but a node could not read it: %s", v.saved.Step, v.report)
	}
	v.report = ""
	m.gangs.RecordCheckpointVerification(g.Gang, in.Run.Attempt)
	if g.State() == gang.Launching {
		return g.Gang
	}
	return nil
}

// recordFallback records and returns a checkpoint error that explains where the gang restarts. Call it after removing
// an unusable checkpoint from the record.
func (m *Manager) recordFallback(g *gangs.Gang, from gang.Saved, why string) string {
	next := "restarting from the beginning"
	if previous := g.NewestCheckpoint(); previous != nil {
		next = fmt.Sprintf("resuming from step %d", previous.Step)
	} else if g.ResumeFrom() != "" {
		next = "and " + NoFreshStartReason
	}
	return m.gangs.RecordCheckpointError(g, "checkpoint at step %d is unusable, %s: %s", from.Step, next, why)
}

// HandleRejection classifies an attempt whose runner rejected its checkpoint on a node. If a change of size may be the
// cause, the gang returns to the size at which it saved.
func (m *Manager) HandleRejection(g *gangs.Gang, node, why string) (failure.Kind, string) {
	switch s, current := *g.ResumeCheckpoint(), g.Members().GPUs(); {
	case s.GPUs != current && slices.ContainsFunc(g.Spec().Elastic, func(size gang.Size) bool { return size.GPUs == s.GPUs }):
		m.gangs.DisableResizing(g)
		return "", m.gangs.RecordCheckpointError(g, "checkpoint saved on %d GPUs cannot be restored on %d; resuming at the saved size with resizing disabled: %s",
			s.GPUs, current, why)
	case m.gangs.RecordCheckpointRejection(g, s, node):
		return "", m.recordFallback(g, s, why)
	default:
		return failure.CheckpointRejected, m.gangs.RecordCheckpointError(g, "checkpoint at step %d was rejected; trying another node, if there is one: %s", s.Step, why)
	}
}
