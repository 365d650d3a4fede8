package gangs

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// resumeGrace is how long after a pause a crash is attributed to it. PyTorch's watchdog fires at
// once, but writes debug data for minutes before it aborts.
const resumeGrace = 5 * time.Minute

// Resumed ends a member's pause, and deducts it from the run time. The pauses of members overlap.
func (t *Table) Resumed(g *Gang, pausedAt time.Time) {
	now, times := t.step.Now(), &t.edit(g).Times
	if !g.runBegan.IsZero() {
		paused := max(0, now.Sub(step.Latest(pausedAt, time.UnixMilli(max(times.Started, times.Resumed)))))
		paused = min(paused, now.Sub(g.runBegan)).Truncate(time.Millisecond)
		times.PausedMillis, g.runBegan = times.PausedMillis+paused.Milliseconds(), g.runBegan.Add(paused)
	}
	times.Resumed = max(gang.Millis(now), times.Resumed+1)
	t.GPUWatch(g).Excuse(now)
}

// JustResumed reports whether the attempt was paused a short time ago.
func (g *Gang) JustResumed(now time.Time) bool {
	return now.Sub(time.UnixMilli(g.rec.Times.Resumed)) < resumeGrace
}

// KeeperMaxRun is the max_run for the keepers of the current attempt, who count its pauses. It is nil if unknown.
func (g *Gang) KeeperMaxRun() *time.Duration {
	switch {
	case g.SpecLost():
		return nil
	case g.spec.MaxRun == 0:
		return new(time.Duration)
	}
	return new(g.RunTimeLeft() + time.Duration(g.rec.Times.PausedMillis)*time.Millisecond)
}
