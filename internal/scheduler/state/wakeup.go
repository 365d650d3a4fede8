package state

import (
	"time"
)

// Wakeup finds the earliest future time among those added to it. At is the result, or zero if there is none.
type Wakeup struct {
	Now, At time.Time
	// Skip is how long periodic timers are postponed.
	Skip time.Duration
}

// Add considers a time. It ignores one that is not in the future.
func (w *Wakeup) Add(t time.Time) {
	if t.After(w.Now) && (w.At.IsZero() || t.Before(w.At)) {
		w.At = t
	}
}

// AddPeriodic is Add for a timer that Skip postpones.
func (w *Wakeup) AddPeriodic(t time.Time) {
	if t.After(w.Now) {
		w.Add(t.Add(max(0, w.Skip-t.Sub(w.Now))))
	}
}
