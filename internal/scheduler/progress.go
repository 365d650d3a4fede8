package scheduler

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Progress corrects a running attempt's estimate from the steps that it has reported. It has
// no effect on an attempt that is stopping.
type Progress struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
	// Remaining is the time until the attempt ends, at its current size and speed.
	Remaining time.Duration `json:"remaining_ns,omitempty"`
}

func (ev Progress) apply(e *Engine) error {
	r, err := e.runs.attempt(ev.ID, ev.Attempt, "the progress")
	if err != nil || r.stop != nil {
		return err
	}
	before := r.end
	r.paced = true
	r.estimate = r.progress(e.now) + time.Duration(min(float64(ev.Remaining)*r.rate, float64(gang.MaxDuration)))
	if e.runs.reestimate(r, e.now); r.end.After(before) {
		e.step.noteOverrun(r)
	}
	return nil
}
