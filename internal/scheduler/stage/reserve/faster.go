package reserve

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// savedPerWait is the minimum ratio of the time saved on faster GPUs to the wait for them.
const savedPerWait = 10

// AwaitFaster replaces a start with a wait for much faster GPUs. The time at which those become free is only an
// estimate. The gang's total wait is therefore limited to a small part of the time that it saves.
func AwaitFaster(c *place.Chooser) {
	w := c.Gang
	e := c.Engine
	start := c.Best
	if start == nil || start.Action != place.StartNow || len(w.Shape.Speed) == 0 || e.Config.Policy.Arrival || !w.FirstStepBy().IsZero() {
		return
	}
	for _, model := range e.UsableModels(w.Shape) {
		z := start.Target.Size
		z.GPU = model
		z.Warm = ""
		z.Parked = false
		saved := c.Timing.RunTime(z, start.Target.GPU) - c.Timing.RunTime(z, model)
		if saved <= contract.MaxWait || w.Shape.SpeedOn(model) < contract.MuchFaster*w.Shape.SpeedOn(start.Target.GPU) {
			continue
		}
		r := e.Calendar.Earliest(c.Timing, []placement.Size{z}, w.Reservation)
		if r != nil && r.Start > e.Now.UnixNano() && state.StartOf(r, e.Now).Sub(w.Submitted) <= saved/savedPerWait {
			c.Best = &place.Option{Action: place.Wait, Reservation: r}
			c.Declined = false
			c.Obstacle = state.Obstacle{Code: client.WaitGPUModel}
			return
		}
	}
}

// ExplainFaster describes a wait for faster GPUs. It is empty for other waits.
func ExplainFaster(e *state.Engine, w *state.Pending) string {
	if w.Reservation == nil || len(w.Reservation.Holds) == 0 || !e.Shapes.FitsFree(w.Sizes) {
		return ""
	}
	return "waiting for " + w.Reservation.Holds[0].Timeline.Node.Model + " GPUs, on which it ends much sooner than on the free ones"
}
