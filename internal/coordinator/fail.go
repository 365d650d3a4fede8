package coordinator

import (
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

// fail ends the current attempt as package failure prescribes. The lane is where the
// failure was observed, and may be nil. Whether retries are exhausted is decided once the
// processes are gone, because later reports can still correct the cause.
func (c *Core) fail(g *entry, kind failure.Kind, why string, of *lane) {
	verdict := kind.Verdict()
	g.failure = kind
	if verdict.AvoidNode && of != nil {
		g.avoid(of.rec.Node)
	}
	next, target, pause := gang.Preempting, gang.State(""), verdict.Pause
	switch verdict.Response {
	case failure.Retry:
		g.rec.Failures++
		next, pause = gang.Recovering, gang.Pause(g.rec.Failures)
	case failure.BackOff:
		pause = max(pause, gang.Pause(kind.Streak(g.rec.Attempts)+1))
	case failure.HoldTemplate:
		c.queue.holdTemplate(g.rec.Template, why)
	case failure.Fail:
		next, target = gang.Stopping, gang.Failed
	}
	if pause > 0 {
		g.rest(c.now.Add(pause))
	}
	c.stop(g, next, target, why, of)
}
