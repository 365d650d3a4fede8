package gangs

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// resumeGrace is how long after a pause a crash is attributed to the pause. PyTorch's watchdog fires immediately, but
// writes debug data for minutes before it aborts.
const resumeGrace = 5 * time.Minute

// seenInterval is how often RecordRunning writes the record. It limits the run time that DeductPause can mistake for a pause.
const seenInterval = 5 * time.Minute

// EndPause ends a member's pause, and deducts it from the run time. Overlapping pauses of several members are deducted
// once.
func (t *Table) EndPause(g *Gang, pausedAt time.Time) {
	now := t.step.Now()
	times := &t.edit(g).Times
	if !g.runBegan.IsZero() {
		paused := max(0, now.Sub(step.Latest(pausedAt, time.UnixMilli(max(times.Started, times.Resumed)))))
		paused = min(paused, now.Sub(g.runBegan)).Truncate(time.Millisecond)
		times.PausedMillis += paused.Milliseconds()
		g.runBegan = g.runBegan.Add(paused)
	}
	times.Resumed = max(gang.Millis(now), times.Resumed+1)
	t.GPUWatch(g).ExcuseIdleness(now)
}

// DeductPause deducts a possible pause from the run time. Call it before the attempt ends.
//
// A pause may also be unreported. That is assumed if no member has reached this leader, and either a lane is gone or
// max_run has passed without being enforced. The outage then began at an unknown time. Only the time until the gang
// was last seen running, plus one lease, counts as run time.
func (t *Table) DeductPause(g *Gang, laneGone bool) {
	if g.rec.State != gang.Running {
		return
	}
	unreported := laneGone && g.spec.MaxRun > 0 || g.PastMaxRun(t.step.Now())
	lastSeenRunning := max(g.rec.Times.Started, g.rec.Times.Resumed, g.rec.SeenRunning)
	if saved := g.rec.NewestCheckpoint(); saved != nil {
		lastSeenRunning = max(lastSeenRunning, saved.At)
	}
	for _, l := range g.lanes {
		if !l.PausedAt().IsZero() {
			t.EndPause(g, l.PausedAt())
			return
		}
		unreported = unreported && (l.AwaitsReconnect() && l.WritesVolume() || !g.HasUnfinishedMemberOn(l))
	}
	if since := time.UnixMilli(lastSeenRunning).Add(g.lanes[0].LostAfter()); unreported && slices.ContainsFunc(g.lanes, g.HasUnfinishedMemberOn) && since.Before(t.step.Now()) {
		t.EndPause(g, since)
	}
}

// RecordRunning periodically stores the time at which a gang was seen running and not paused. It does so only for a
// gang with max_run and a writable volume. A later leader's DeductPause uses that time.
func (t *Table) RecordRunning(g *Gang) {
	now := t.step.Now()
	if g.rec.State != gang.Running || g.spec.MaxRun == 0 || now.Sub(time.UnixMilli(max(g.rec.Times.Started, g.rec.SeenRunning))) < seenInterval {
		return
	}
	if slices.ContainsFunc(g.lanes, func(l *lanes.Lane) bool {
		return g.HasUnfinishedMemberOn(l) && l.WritesVolume() && l.Connected() && !l.Replaying(now)
	}) {
		t.edit(g).SeenRunning = gang.Millis(now)
	}
}

// JustResumed reports whether the attempt was paused a short time ago.
func (g *Gang) JustResumed(now time.Time) bool {
	return now.Sub(time.UnixMilli(g.rec.Times.Resumed)) < resumeGrace
}

// KeeperMaxRun returns the max_run to send to the keepers of the current attempt. It includes the attempt's pauses,
// because keepers count them as run time. It returns nil if the limit is unknown.
func (g *Gang) KeeperMaxRun() *time.Duration {
	switch {
	case g.SpecLost():
		return nil
	case g.spec.MaxRun == 0:
		return new(time.Duration)
	}
	return new(g.RunTimeLeft() + time.Duration(g.rec.Times.PausedMillis)*time.Millisecond)
}
