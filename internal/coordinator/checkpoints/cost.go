package checkpoints

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// measureSave records the timings of a plain program's save, which has just been found complete on the nodes' disks.
// A preemption during its upload already needs them.
func (k *Manager) measureSave(g *tracked, s *saving) {
	if !s.barrier.unrequested() {
		k.gangs.SetWriteTime(g.Gang, max(0, s.barrier.quietFrom.Sub(s.began)))
	}
	k.gangs.SetSaveCost(g.Gang, g.saveCost(s))
	k.report(g.Gang, &s.saved)
}

// saveCost predicts the time from a stop order until a plain program's save is complete on the nodes' disks.
func (g *tracked) saveCost(s *saving) time.Duration {
	stopSignal := g.Spec().Checkpoint.StopSignal
	switch {
	case !s.barrier.unrequested():
		return max(0, s.barrier.lastSettled(s.doneAt).Sub(s.began)) + s.barrier.urgentQuiet
	case stopSignal != "" && stopSignal != "none":
		return g.UploadTime() // it saves when stopped; assume that it writes as fast as gangd uploads
	}
	// The program cannot be asked to save. Either its last save or its next one is within half an interval.
	previous := g.Times().Started
	if i := slices.IndexFunc(g.Saved(), func(o gang.Saved) bool { return o.At < s.saved.At }); i >= 0 {
		previous = max(previous, g.Saved()[i].At)
	}
	return time.Duration(max(0, s.saved.At-previous)) * time.Millisecond / 2
}

// measureUpload records the timings of a checkpoint that has just been committed. A runner's save cost includes the
// upload, because its stop waits for the upload.
func (k *Manager) measureUpload(g *tracked, s *saving) {
	upload := k.step.Now().Sub(s.doneAt)
	k.estimator.Saved(g.Gang, upload)
	if s.barrier == nil {
		k.gangs.SetSaveCost(g.Gang, g.StepTime()+upload)
		return
	}
	k.gangs.SetUploadTime(g.Gang, upload)
	k.gangs.SetSaveCost(g.Gang, g.saveCost(s))
}

// Report reports a running attempt's newest checkpoint, if any, to the engine, with the expected cost of the next one.
func (k *Manager) Report(g *gangs.Gang) { k.report(g, g.Newest()) }

func (k *Manager) report(g *gangs.Gang, s *gang.Saved) {
	if s == nil || !g.CanSave() || s.FromGang != "" || s.Attempt == g.Attempt() && s.Step == k.StartupStep(g) {
		return
	}
	// Not s.RunMillis: after a failover, the engine may count the earlier attempts differently.
	done := k.engine.ProgressAt(g.ID(), time.UnixMilli(s.At))
	cost := max(g.SaveCost(), time.Nanosecond) // 0 would keep the previous cost
	k.engine.SendLater(scheduler.Saved{ID: g.ID(), Attempt: g.Attempt(), Done: done, Cost: cost, Upload: g.UploadTime()})
}

// WorthSaving reports whether to try a last save before a stop. A plain program's measured cost is too rough to rule
// out a save: the program may have a finished save to collect, or may respond to SIGTERM. The grace period limits the
// wait.
func (k *Manager) WorthSaving(g *gangs.Gang, d scheduler.Stop) bool {
	return d.Mode == scheduler.Graceful || g.Plain() && g.SaveCost()+g.UploadTime() > 0 || k.track(g).selfSaving()
}
