package scheduler

import (
	"fmt"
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
	r := e.runs[ev.ID]
	if r == nil || r.attempt != ev.Attempt {
		return fmt.Errorf("update progress of gang %s, attempt %d: %w", ev.ID, ev.Attempt, ErrUnknown)
	}
	if r.stop != nil {
		return nil
	}
	before := r.end
	r.estimate = r.progress(e.now) + time.Duration(min(float64(ev.Remaining)*r.rate, float64(gang.MaxDuration)))
	r.reckon(e.now)
	e.reend(r)
	if r.end.After(before) {
		e.overruns(r)
	}
	return nil
}
