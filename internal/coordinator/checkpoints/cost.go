package checkpoints

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// measureSave records the timings of an ordinary program's save, which has just been found complete on the nodes' disks.
// It does not wait for the upload, because the engine needs the timings if it preempts the gang before then.
func (m *Manager) measureSave(g *tracked, s *saving) {
	if !s.barrier.unrequested() {
		m.gangs.SetWriteTime(g.Gang, max(0, s.barrier.quietFrom.Sub(s.began)))
	}
	m.gangs.SetSaveCost(g.Gang, g.saveCost(s))
	m.reportCheckpoint(g.Gang, &s.saved)
}

// saveCost predicts the time from a stop order until an ordinary program's save is complete on the nodes' disks.
func (g *tracked) saveCost(s *saving) time.Duration {
	stopSignal := g.Spec().Checkpoint.StopSignal
	switch {
	case !s.barrier.unrequested():
		return max(0, s.barrier.lastSettled(s.doneAt).Sub(s.began)) + s.barrier.urgentQuiet
	case stopSignal != "" && stopSignal != "none":
		return g.UploadTime() // the program saves when it is stopped; assume that it writes as fast as gangd uploads
	}
	// The program cannot be asked to save. At any time, its previous or its next save is at most half an interval
	// away, so use that as the cost.
	previous := g.Times().Started
	if i := slices.IndexFunc(g.SavedCheckpoints(), func(o gang.Saved) bool { return o.At < s.saved.At }); i >= 0 {
		previous = max(previous, g.SavedCheckpoints()[i].At)
	}
	return time.Duration(max(0, s.saved.At-previous)) * time.Millisecond / 2
}

// measureUpload records the timings of a checkpoint that has just been committed. A runner's save cost includes the
// upload, because a runner's attempt ends only after the upload.
func (m *Manager) measureUpload(g *tracked, s *saving) {
	upload := m.step.Now().Sub(s.doneAt)
	m.estimator.RecordSaveTime(g.Gang, upload)
	if s.barrier == nil {
		m.gangs.SetSaveCost(g.Gang, g.StepTime()+upload)
		return
	}
	m.gangs.SetUploadTime(g.Gang, upload)
	m.gangs.SetSaveCost(g.Gang, g.saveCost(s))
}

// ReportToEngine reports a running attempt's newest checkpoint, if any, to the engine, with the expected cost of the
// next one.
func (m *Manager) ReportToEngine(g *gangs.Gang) { m.reportCheckpoint(g, g.NewestCheckpoint()) }

func (m *Manager) reportCheckpoint(g *gangs.Gang, s *gang.Saved) {
	if s == nil || !g.CanSave() || s.FromGang != "" || s.Attempt == g.Attempt() && s.Step == m.StartupStep(g) {
		return
	}
	// Do not use s.RunMillis, because after a failover the engine may count the earlier attempts differently.
	done := m.engine.ProgressAt(g.ID(), time.UnixMilli(s.At))
	cost := max(g.SaveCost(), time.Nanosecond) // a cost of 0 would make the engine keep the previous cost
	m.engine.SendLater(scheduler.Saved{ID: g.ID(), Attempt: g.Attempt(), Done: done, Cost: cost, Upload: g.UploadTime()})
}

// WorthSaving reports whether to try a last save before a stop. An ordinary program gets that chance even in a hard stop,
// because its measured cost is only a rough estimate. It may have a finished save to collect, or may respond to
// SIGTERM. The grace period limits the wait.
func (m *Manager) WorthSaving(g *gangs.Gang, stop scheduler.Stop) bool {
	return stop.Mode == scheduler.Graceful || g.IsOrdinaryProgram() && g.SaveCost()+g.UploadTime() > 0 || m.track(g).selfSaving()
}
