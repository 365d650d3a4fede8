package checkpoints

import (
	"github.com/gangd/gangd/internal/scheduler"
)

// cancelOverdueStop cancels an optional stop whose save is overdue. A save that is making progress gets up to
// MaxLastSave longer.
func (k *Manager) cancelOverdueStop(g *tracked) {
	if !g.grace.is(gracePatient) || !g.grace.stop.Optional {
		return
	}
	d := g.grace.stop
	now := k.step.Now()
	if now.Before(d.By) || g.saving != nil && g.saving.hold && now.Before(d.By.Add(MaxLastSave)) {
		return
	}
	k.step.Log("calling off a stop, because the gang has not saved", "gang", g.ID(), "cause", d.Cause, "for", d.For)
	k.CancelStop(g.Gang)
	k.engine.SendLater(scheduler.Unsaved{ID: d.ID, Attempt: d.Attempt})
}
