package checkpoints

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/scheduler"
)

// saveCost predicts, from the save that was just committed, the time from an order to stop until the next is durable.
func (g *tracked) saveCost(s *saving, now time.Time) time.Duration {
	upload := now.Sub(s.doneAt)
	switch {
	case s.barrier == nil:
		return g.StepTime() + upload
	case !s.barrier.unrequested():
		return max(0, s.barrier.lastSettled(s.doneAt).Sub(s.began)) + s.barrier.urgentQuiet + upload
	case g.Spec().Checkpoint.StopSignal != "" && g.Spec().Checkpoint.StopSignal != "none":
		return 2 * upload // it saves when stopped; assume that it writes as fast as gangd uploads
	}
	// It cannot be asked. Either its last save or its next is within half an interval.
	previous := g.Times().Started
	if saved := g.Saved(); len(saved) > 1 {
		previous = max(previous, saved[1].At)
	}
	return time.Duration(max(0, s.of.At-previous))*time.Millisecond/2 + upload
}

// Report tells the engine of a running attempt's newest checkpoint, if it has one, and of what the next will cost.
func (k *Manager) Report(g *gangs.Gang) {
	s := g.Newest()
	if s == nil || !g.CanSave() || s.FromGang != "" || s.Attempt == g.Attempt() && s.Step == k.StartupStep(g) {
		return
	}
	// Not s.RunMillis: after a failover, the engine may count the earlier attempts differently.
	done := k.engine.Done(g.ID(), time.UnixMilli(s.At))
	cost := max(g.SaveCost(), time.Nanosecond) // 0 would keep the previous cost
	k.engine.TellLater(scheduler.Saved{ID: g.ID(), Attempt: g.Attempt(), Done: done, Cost: cost})
}

// WorthSaving reports whether to try a last save before a stop. A plain program's measured cost is too rough to
// rule that out: it may have a finished save to collect, or answer SIGTERM. The grace period bounds the attempt.
func (k *Manager) WorthSaving(g *gangs.Gang, d scheduler.Stop) bool {
	return d.Mode == scheduler.Graceful || g.Plain() && g.SaveCost() > 0 || k.track(g).selfSaving()
}
