package gangs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// ResumeFrom returns the gang that the attribute resume_from names, or "".
func (g *Gang) ResumeFrom() gang.ID {
	if g.spec.Checkpoint == nil {
		return ""
	}
	return g.spec.Checkpoint.ResumeFrom
}

// NeedsCheckpoints reports whether the checkpoints that the gang saved while it ran must be kept. They must while the
// gang is unfinished. After its end, they must if the gang retains checkpoints and no final checkpoint replaces them.
func (g *Gang) NeedsCheckpoints() bool {
	return !g.rec.State.Terminal() || g.rec.Final == nil && g.spec.KeepsCheckpoints()
}

// CheckpointsSettled reports whether the record of an ended gang lists exactly the checkpoints that it keeps.
func (g *Gang) CheckpointsSettled() bool {
	if g.NeedsCheckpoints() {
		return !g.rec.AwaitsListing() && len(g.rec.Local) == 0
	}
	return !g.rec.HasCheckpointData
}

// CanSave reports whether the gang is running with checkpoints enabled.
func (g *Gang) CanSave() bool { return g.spec.Checkpoint != nil && g.rec.State == gang.Running }

// OwnCheckpoint returns the newest checkpoint if the current attempt has saved it, or nil.
func (g *Gang) OwnCheckpoint() *gang.Saved {
	if s := g.NewestCheckpoint(); s != nil && s.Attempt == g.rec.Attempt {
		return s
	}
	return nil
}

// UnsavedWork returns the run time that a running gang would lose if it stopped now. It returns 0 while the record
// may lack checkpoints, such as just after a failover.
func (g *Gang) UnsavedWork(now time.Time) time.Duration {
	if g.rec.State != gang.Running || g.rec.Unlisted != 0 {
		return 0
	}
	since := g.rec.Times.Started
	if saved := g.OwnCheckpoint(); saved != nil {
		since = saved.At
	}
	millis := gang.Millis(now) - since
	if g.rec.Times.Resumed > since {
		millis -= g.rec.Times.PausedMillis // deduct all pauses, because their individual times are not known
	}
	return time.Duration(max(0, millis)) * time.Millisecond
}

// RecordCheckpointError records and returns why a save or restore failed. It causes no write to Consul, so repeated
// failures are cheap.
func (t *Table) RecordCheckpointError(g *Gang, format string, args ...any) string {
	t.editLazily(g).CheckpointError = step.Clip(fmt.Sprintf(format, args...))
	t.step.Notify(g.rec.ID)
	return g.rec.CheckpointError
}

// ClearCheckpointError clears the error that RecordCheckpointError recorded. The caller notifies watchers.
func (t *Table) ClearCheckpointError(g *Gang) { t.editLazily(g).CheckpointError = "" }

// WarnOfCheckpoint replaces the warning about the gang's checkpoints. The caller notifies watchers.
func (t *Table) WarnOfCheckpoint(g *Gang, warning string) {
	t.editLazily(g).CheckpointWarning = warning
}

// AddCommittedCheckpoints adds checkpoints, given newest first. A gang that has not begun to run resumes from the newest.
func (t *Table) AddCommittedCheckpoints(g *Gang, saved ...gang.Saved) {
	edit := t.editLazily
	if len(saved) > 0 && g.canChooseCheckpoint() {
		edit = t.edit
		defer g.resumeFromNewest()
	}
	for _, s := range slices.Backward(saved) {
		edit(g).AddCheckpoint(s)
	}
}

// canChooseCheckpoint reports whether the checkpoint to resume from has not been sent to any member yet.
func (g *Gang) canChooseCheckpoint() bool {
	return !g.rec.State.Placed() || g.rec.State == gang.Launching && g.rec.Times.Ready == 0
}

// BeginListing returns the attempt whose checkpoints may be missing from the record: the current one,
// unless an earlier one has yet to be listed.
func (t *Table) BeginListing(g *Gang) msg.Run {
	t.editLazily(g).Unlisted = cmp.Or(g.rec.Unlisted, g.rec.Attempt)
	return msg.Run{Gang: g.rec.ID, Attempt: g.rec.Unlisted}
}

// MarkCheckpointsListed records that the record has all checkpoints.
func (t *Table) MarkCheckpointsListed(g *Gang) {
	r := t.editLazily(g) // avoid a write, so that a failover does not rewrite every running gang
	if r.State != gang.Running {
		r = t.edit(g)
	}
	r.Unlisted = 0
	r.ReinstateRejected()
}

// RecordCheckpointDamage falls back to the checkpoint before s.
func (t *Table) RecordCheckpointDamage(g *Gang, s gang.Saved) {
	r := t.edit(g)
	r.DropCheckpoint(s.Attempt, s.Step)
	r.FixedSize = false
	g.resumeFromNewest()
}

// RecordCheckpointVerification replaces an attempt's stop reason with the current checkpoint error.
func (t *Table) RecordCheckpointVerification(g *Gang, attempt int) {
	r := t.edit(g)
	if i := slices.IndexFunc(r.Attempts, func(a gang.Attempt) bool { return a.N == attempt }); i >= 0 {
		r.Attempts = slices.Clone(r.Attempts) // copy first, because copies of the record share the slice
		r.Attempts[i].Why = r.CheckpointError
	}
}

// DisableResizing confines a gang to the size at which it saved its checkpoint.
func (t *Table) DisableResizing(g *Gang) { t.edit(g).FixedSize = true }

// RecordCheckpointRejection records that a node rejected the checkpoint, and reports whether the checkpoint was removed
// as a result. Otherwise the gang tries another node.
func (t *Table) RecordCheckpointRejection(g *Gang, s gang.Saved, node string) (removed bool) {
	r := t.edit(g)
	removed = r.Reject(s, node, slices.Contains(g.refusedNodes, node))
	if removed {
		r.FixedSize = false
	} else {
		t.AvoidNode(g, node)
		g.failure = failure.CheckpointRejected
	}
	return removed
}

// RetainCheckpoints records which checkpoints an ended gang keeps, and until when.
func (t *Table) RetainCheckpoints(g *Gang) {
	r := t.edit(g)
	r.ReinstateRejected()
	retain, limited := g.spec.CheckpointRetention()
	if limited && r.Final == nil {
		r.RetainedUntil = gang.Millis(t.step.Now().Add(retain))
	}
}

// MarkCheckpointsDeleted records that the blob store has none of an ended gang's checkpoints, other than the final one.
func (t *Table) MarkCheckpointsDeleted(g *Gang) {
	r := t.edit(g)
	r.HasCheckpointData = false
	r.Saved = nil
	r.RetainedUntil = 0
}

// Inherited reports whether another gang may still resume from the checkpoints of the gang source.
func (x *Index) Inherited(source gang.ID, now time.Time) bool {
	fromSource := func(s gang.Saved) bool { return s.FromGang == source }
	return slices.ContainsFunc(x.All(), func(g *Gang) bool {
		return slices.ContainsFunc(g.rec.Saved, fromSource) && !g.rec.CheckpointsExpired(now)
	})
}

// FatalSignals returns a mask with bit N set if checkpoint signal N has killed a rank.
func (g *Gang) FatalSignals() uint64 { return g.rec.FatalSignals }

// WithholdSignals replaces the gang's FatalSignals.
func (t *Table) WithholdSignals(g *Gang, signals uint64) { t.edit(g).FatalSignals = signals }

// WriteTime returns how long an ordinary program took to write its last requested save, or 0.
func (g *Gang) WriteTime() time.Duration { return time.Duration(g.rec.WriteMillis) * time.Millisecond }

// SetWriteTime replaces WriteTime.
func (t *Table) SetWriteTime(g *Gang, d time.Duration) {
	t.editLazily(g).WriteMillis = d.Milliseconds()
}

// UploadTime returns how long the nodes took to upload an ordinary program's last checkpoint, or 0.
func (g *Gang) UploadTime() time.Duration { return time.Duration(g.rec.UploadSeconds) * time.Second }

// SetUploadTime replaces UploadTime. Like SetSaveCost, it writes the record only if the time exceeds slowSave and has
// doubled since the last write.
func (t *Table) SetUploadTime(g *Gang, d time.Duration) {
	edit := t.editLazily
	if d > max(slowSave, 2*g.storedUploadTime) {
		edit = t.edit
		g.storedUploadTime = d
	}
	edit(g).UploadSeconds = int(d / time.Second)
}

// SaveCost returns the measured time from a stop order until the attempt can end, or 0. For an ordinary program, it omits
// the upload.
func (g *Gang) SaveCost() time.Duration { return time.Duration(g.rec.SaveSeconds) * time.Second }

// slowSave is the SaveCost above which a default grace period may be too short. Only such a cost is worth a write to Consul.
const slowSave = 5 * time.Second

// SetSaveCost replaces SaveCost. It writes the record only if the cost exceeds slowSave and has doubled since the last write.
func (t *Table) SetSaveCost(g *Gang, cost time.Duration) {
	edit := t.editLazily
	if cost > max(slowSave, 2*g.storedSaveCost) {
		edit = t.edit
		g.storedSaveCost = cost
	}
	edit(g).SaveSeconds = int(cost / time.Second)
}
