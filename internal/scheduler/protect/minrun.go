package protect

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/state"
)

const (
	explainNoCheckpoint = "has saved no checkpoint"
	explainMinRun       = "is within its minimum run"
)

// minRunRestarts sets the default minimum run: that many times the cost of moving the run, and at least MaxWait.
const minRunRestarts = 8

// MinRun returns how long an attempt with the given move cost runs before it may be reclaimed or moved.
func MinRun(c *contract.Config, restart time.Duration) time.Duration {
	return cmp.Or(c.MinRun, max(contract.MaxWait, minRunRestarts*min(restart, contract.MaxEstimate/minRunRestarts)))
}

// MinRunEnd returns when a run has had its minimum run, so that it may be reclaimed or moved. It returns the zero
// time if the run cannot be relied on to checkpoint. Periodic checkpoints are trusted until the first one is overdue.
func MinRunEnd(r *state.Run, c *contract.Config, now time.Time) time.Time {
	if !c.Policy.Checkpoints(r.Spec) {
		return time.Time{}
	}
	every := r.Spec.Checkpoint.Every
	trusted := every > 0 && (!c.ConfirmsStarts || r.TimeRunning(now) < every)
	if !trusted && !r.ReportsSaves && r.Done == 0 && c.Reclaim != contract.ReclaimCheckpointable {
		return time.Time{}
	}
	return r.Ready.Add(max(MinRun(c, r.MoveCost()), 2*r.UnsavedAfter))
}

// hasCheckpoint reports whether a gang with the given progress can be relied on to save on request.
func hasCheckpoint(c *contract.Config, s *gang.Spec, done time.Duration) bool {
	return c.Policy.Checkpoints(s) && (done > 0 || s.Checkpoint.Every > 0 || c.Reclaim == contract.ReclaimCheckpointable)
}

// CanBeReclaimed reports whether fair share can stop a gang, without a loss of work, once the gang has had its minimum run.
func CanBeReclaimed(c *contract.Config, pending *state.Pending) bool {
	return c.Reclaims() && !pending.Spec.Pinned && hasCheckpoint(c, pending.Spec, pending.Done)
}

// MinRunOf returns the time from a gang's start to the end of its minimum run.
func MinRunOf(c *contract.Config, pending *state.Pending) time.Duration {
	return pending.Timing(time.Time{}).Startup(false) + max(MinRun(c, PendingRestartCost(pending)), pending.Tier.Protected)
}

// MinHoldTime returns how long a gang would hold its GPUs until it ends or can be reclaimed.
func MinHoldTime(c *contract.Config, pending *state.Pending) time.Duration {
	whole := pending.Timing(time.Time{}).Startup(false) + max(pending.MinRunTime, BackfillRun(c, pending))
	if CanBeReclaimed(c, pending) {
		return min(whole, MinRunOf(c, pending))
	}
	return whole
}

// PendingRestartCost is MoveCost for a gang that has not started.
func PendingRestartCost(pending *state.Pending) time.Duration {
	if c := pending.Spec.Checkpoint; c != nil {
		return c.Cost + max(c.Restore, pending.Shape.Load) + 2*pending.UploadTime
	}
	return pending.Shape.Load
}

// mayMove reports whether a run might continue on other GPUs. The victim search finds the destination.
func (c *Claim) mayMove(r *state.Run) bool {
	e := c.Engine
	if !e.Config.Consolidates() || r.Tier.Priority > c.Gang.Tier.Priority || MinRunEnd(r, &e.Config, e.Now).IsZero() {
		return false
	}
	return c.Guaranteed || slices.ContainsFunc(e.Placer.ModelsFor(r.Size.Request), func(model string) bool {
		return r.Shape.SpeedOn(model) >= r.Shape.SpeedOn(r.GPU) && e.Cluster.Root().NodesWith(cluster.Free, model, r.Size.PerNode) > 0
	})
}
