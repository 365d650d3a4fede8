package sim

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler"
)

// paceTime is how long a leader measures a runner's steps before it corrects the gang's expected end.
const paceTime = 5 * time.Second

// scheduleReports sends the engine what a real leader reports about an attempt: when it begins to run and, if it
// reports steps, when it will end.
func (w *world) scheduleReports(a *attempt) {
	j := a.job
	if w.scenario.Rules.ConfirmsStarts {
		w.timers.schedule(a.readyAt, 0, func() {
			if j.attempt == a {
				w.queueEvents(scheduler.Began{ID: j.ID, Attempt: a.number})
			}
		})
	}
	if j.ReportsSteps {
		w.timers.schedule(a.readyAt+paceTime, 0, func() {
			if j.attempt == a && a.stopOrder == nil {
				w.queueEvents(scheduler.Progress{ID: j.ID, Attempt: a.number, Remaining: a.timeToReach(j.Duration) - w.now})
			}
		})
	}
}
