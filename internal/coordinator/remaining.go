package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// A pace is measured over at least paceSteps and paceTime. The latter is also the least time
	// between two corrections of an attempt.
	paceSteps = 3
	paceTime  = 5 * time.Second
	// minCorrection is the smallest change of an expected end that is worth a decision.
	minCorrection = 5 * time.Second
	// maxTail bounds the allowance for work after the last step, such as decoding and uploading.
	maxTail = time.Minute
)

// paceMeter measures an attempt's mean step time from the first step that this leader has seen,
// which excludes loading, restoring and compiling.
type paceMeter struct {
	firstStep int
	firstAt   time.Time
	// quietUntil is the earliest time of the next correction.
	quietUntil time.Time
}

// remaining records a step, and returns the time for the steps that are left once that is known.
func (m *paceMeter) remaining(p gang.Progress, now time.Time) (time.Duration, bool) {
	if m.firstAt.IsZero() {
		*m = paceMeter{p.Step, now, now.Add(paceTime)}
	}
	done := p.Step - m.firstStep
	if done < paceSteps || now.Before(m.quietUntil) || p.Step > p.Steps {
		return 0, false
	}
	left := float64(now.Sub(m.firstAt)) / float64(done) * float64(p.Steps-p.Step)
	return time.Duration(min(left, float64(gang.MaxDuration))), true
}

// correct tells the engine when a gang's steps contradict its expected end. Steps do not show what
// follows them, so an earlier end takes more evidence than a later one.
func (e *estimator) correct(g *entry) {
	now := e.env.now
	left, known := g.meter.remaining(g.progress, now)
	if !known {
		return
	}
	_, end, _ := e.env.engine.Expect(g.rec.ID, now)
	expected, whole := end.Sub(now), now.Sub(g.meter.firstAt)+left
	if end.IsZero() || left-expected < max(minCorrection, left/20) && expected-left < max(minCorrection, whole/4) {
		return
	}
	g.meter.quietUntil = now.Add(paceTime)
	e.env.engine.tellLater(scheduler.Progress{ID: g.rec.ID, Attempt: g.rec.Attempt, Remaining: left + min(whole/20, maxTail)})
}
