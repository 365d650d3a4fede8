package scheduler

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Unsaved calls off an optional stop, because the attempt could not save. It is neither reclaimed nor
// moved until it has run as long again, or for a minimum run after its next checkpoint.
type Unsaved struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
}

func (ev Unsaved) apply(e *Engine) error {
	r, err := e.runs.attempt(ev.ID, ev.Attempt, "a failed save")
	if err != nil || r.stop == nil || !r.stop.Optional {
		return err
	}
	if r.unsavedAfter = r.ran(e.now); r.plan != nil {
		if w := e.queue.byID[r.plan.owner]; w != nil {
			w.reviewedAt = time.Time{}
		}
		e.callOff(r.plan)
	}
	if r.stop != nil {
		e.resume(r)
	}
	return nil
}
