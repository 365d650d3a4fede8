package coordinator

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/coordinator/timings"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// woke records the time that a lane took to move its model from host RAM to the GPUs.
func (e *estimator) woke(l *lane, took time.Duration) {
	class := timings.LoadClass(&gang.Spec{Model: l.rec.Model, Template: l.rec.Template})
	e.record(class, timings.Wake, took)
	e.reportWake(class)
}

// reportWake is like reportLoad. A first sample always counts, because the engine reads 0 as unknown.
func (e *estimator) reportWake(class timings.Class) {
	key, wake := gang.LoadKey(class.Model, class.Template), e.history.Wake(class)
	known := e.env.engine.Wake(key)
	if e.env.model(class.Model).Wake > 0 || (known == 0) == (wake == 0) && !timings.Differs(known, wake) {
		return
	}
	if err := e.env.engine.tell(scheduler.ModelWake{Model: key, Wake: wake}); err != nil {
		e.env.fault("report wake time to scheduler: %w", err)
		return
	}
	e.env.note("updated model wake time", "model", class.Model, "template", cmp.Or(class.Template, class.Model), "wake", wake.Round(time.Millisecond))
}
