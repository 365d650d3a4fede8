package checkpoints

import (
	"github.com/gangd/gangd/internal/scheduler"
)

// cancelOverdueStop cancels an optional stop whose save is overdue. If the last save is in progress, it first waits
// up to MaxLastSave beyond the deadline.
func (m *Manager) cancelOverdueStop(g *tracked) {
	if !g.grace.is(gracePatient) || !g.grace.stop.Optional {
		return
	}
	stop := g.grace.stop
	now := m.step.Now()
	if now.Before(stop.By) || g.saving != nil && g.saving.isLast && now.Before(stop.By.Add(MaxLastSave)) {
		return
	}
	m.step.Log("calling off a stop, because the gang has not saved", "gang", g.ID(), "cause", stop.Cause, "for", stop.For)
	m.CancelStop(g.Gang)
	m.engine.SendLater(scheduler.Unsaved{ID: stop.ID, Attempt: stop.Attempt})
}
