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
	pending := c.Gang
	e := c.Engine
	start := c.Best
	if start == nil || start.Action != place.StartNow || len(pending.Shape.Speed) == 0 || e.Config.Policy.Arrival || !pending.FirstStepBy().IsZero() {
		return
	}
	for _, model := range e.UsableModels(pending.Shape) {
		size := start.Target.Size
		size.GPU = model
		size.Warm = ""
		size.Parked = false
		saved := c.Timing.RunTime(size, start.Target.GPU) - c.Timing.RunTime(size, model)
		if saved <= contract.MaxWait || pending.Shape.SpeedOn(model) < contract.MuchFaster*pending.Shape.SpeedOn(start.Target.GPU) {
			continue
		}
		r := e.Calendar.Earliest(c.Access, c.Timing, []placement.Size{size}, pending.Reservation)
		if r != nil && r.Start > e.Now.UnixNano() && state.StartOf(r, e.Now).Sub(pending.Submitted) <= saved/savedPerWait {
			c.Best = &place.Option{Action: place.Wait, Reservation: r}
			c.CouldStart = false
			c.Obstacle = state.Obstacle{Code: client.WaitGPUModel}
			return
		}
	}
}

// ExplainFaster describes a wait for faster GPUs. It is empty for other waits.
func ExplainFaster(e *state.Engine, pending *state.Pending) string {
	if pending.Reservation == nil || len(pending.Reservation.Holds) == 0 || !e.Shapes.FitsFree(pending.Sizes) {
		return ""
	}
	return "waiting for " + pending.Reservation.Holds[0].Timeline.Node.Model + " GPUs, on which it ends much sooner than on the free ones"
}
