package gangs

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// resumeGrace is how long after a pause a crash is attributed to it. PyTorch's watchdog fires at
// once, but writes debug data for minutes before it aborts.
const resumeGrace = 5 * time.Minute

// seenInterval bounds the run time that DeductPause can mistake for a pause.
const seenInterval = 5 * time.Minute

// Resumed ends a member's pause, and deducts it from the run time. The pauses of members overlap.
func (t *Table) Resumed(g *Gang, pausedAt time.Time) {
	now := t.step.Now()
	times := &t.edit(g).Times
	if !g.runBegan.IsZero() {
		paused := max(0, now.Sub(step.Latest(pausedAt, time.UnixMilli(max(times.Started, times.Resumed)))))
		paused = min(paused, now.Sub(g.runBegan)).Truncate(time.Millisecond)
		times.PausedMillis = times.PausedMillis + paused.Milliseconds()
		g.runBegan = g.runBegan.Add(paused)
	}
	times.Resumed = max(gang.Millis(now), times.Resumed+1)
	t.GPUWatch(g).Excuse(now)
}

// DeductPause precedes the end of an attempt that may be paused. If no member has reached this leader, and a lane
// is gone or nobody has enforced max_run, an outage began at an unknown time: only the time until it was last seen, and a lease, count.
func (t *Table) DeductPause(g *Gang, laneGone bool) {
	if g.rec.State != gang.Running {
		return
	}
	unheard := laneGone && g.spec.MaxRun > 0 || g.PastMaxRun(t.step.Now())
	known := max(g.rec.Times.Started, g.rec.Times.Resumed, g.rec.SeenRunning)
	if saved := g.rec.Newest(); saved != nil {
		known = max(known, saved.At)
	}
	for _, l := range g.lanes {
		if !l.PausedAt().IsZero() {
			t.Resumed(g, l.PausedAt())
			return
		}
		unheard = unheard && (l.Awaited() && l.WritesVolume() || !g.Unfinished(l))
	}
	if since := time.UnixMilli(known).Add(g.lanes[0].LostAfter()); unheard && slices.ContainsFunc(g.lanes, g.Unfinished) && since.Before(t.step.Now()) {
		t.Resumed(g, since)
	}
}

// NoteRunning occasionally stores that a writer with max_run is not paused, for DeductPause in a later term.
func (t *Table) NoteRunning(g *Gang) {
	now := t.step.Now()
	if g.rec.State != gang.Running || g.spec.MaxRun == 0 || now.Sub(time.UnixMilli(max(g.rec.Times.Started, g.rec.SeenRunning))) < seenInterval {
		return
	}
	if slices.ContainsFunc(g.lanes, func(l *lanes.Lane) bool {
		return g.Unfinished(l) && l.WritesVolume() && l.Connected() && !l.Replaying(now)
	}) {
		t.edit(g).SeenRunning = gang.Millis(now)
	}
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
