package coordinator

import (
	"fmt"

	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// saveAndStop pauses or cancels a gang. A running gang saves a last checkpoint first, and any other gang stops immediately.
func (c *Core) saveAndStop(in msg.StopRequest) {
	g := c.gangs.Get(in.ID)
	if g != nil && in.Action == gang.StopCancel && (g.State() == gang.Cancelled || g.TargetState() == gang.Cancelled) {
		c.cancel(msg.CancelRequest{ID: in.ID, Reply: in.Reply}) // a repeated request
		return
	}
	if err := c.checkStop(g, in); err != nil {
		c.step.Reply(in.Reply, fmt.Errorf("%s gang %s: %w", in.Action, in.ID, err))
		return
	}
	if in.Action == gang.StopPause {
		c.queue.SetHeld(g, true, in.By)
	}
	if in.Action == gang.StopCancel || g.State().Placed() {
		c.gangs.RequestStop(g, in.StopOptions)
	}
	var err error
	switch {
	case g.State() == gang.Running:
		c.checkpoints.AdvanceRequestedStop(g)
	case in.Action == gang.StopCancel:
		err = c.stopper.cancel(g)
	case g.State() == gang.Launching:
		c.stopper.Preempt(g, scheduler.Stop{Cause: checkpoints.CauseRequested}, scheduler.Graceful)
	}
	c.replies = append(c.replies, pendingReply{in.Reply, []*gangs.Gang{g}, err})
}

func (c *Core) checkStop(g *gangs.Gang, in msg.StopRequest) error {
	switch {
	case g == nil:
		return gang.ErrNotFound
	case !c.step.Deciding():
		return step.ErrReconciling
	case g.State().Terminal() || g.State() == gang.Stopping || g.State() == gang.Finishing:
		return fmt.Errorf("state is %s: %w", g.State(), gang.ErrTerminal)
	case g.Spec().Video != "" || g.Spec().Warmup || g.IsCheck():
		return gang.RefuseField("id", "videos, warm-ups and health checks cannot be paused or saved on request")
	case in.Action == gang.StopPause && g.PendingStop().Action == gang.StopCancel:
		return gang.RefuseField("id", "it is being cancelled after a last save; continue it afterwards with gangd rerun -resume")
	case g.SpecLost():
		return gang.RefuseField("id", "it cannot resume, because its specification is missing from Consul")
	case in.Action == gang.StopCancel && (g.Spec().Checkpoint == nil || !g.Spec().KeepsCheckpoints()):
		return gang.RefuseField("checkpoint", "it has no checkpoint block, or its retain is 0; cancel it without a save")
	case g.State() != gang.Running:
		return nil
	case !g.CanSave() && !in.Force:
		return gang.RefuseField("checkpoint", "it has no checkpoint block, so it would start over; force the pause (-force) to accept that")
	}
	return checkRelease(in.By, g) // a tenant must not amend an operator's request, because it could make the request time out
}

// isPausing reports whether a gang is held, but has not returned to the queue yet.
func isPausing(g *gangs.Gang) bool {
	return g != nil && g.Held() && g.State().Placed() && g.PendingStop().Action != gang.StopCancel
}

// setHeld holds or releases a gang. A release withdraws a pending pause. If the pause is forced, the gang still
// stops, and is requeued without a hold.
func (c *Core) setHeld(g *gangs.Gang, held bool, by gang.Actor) {
	c.queue.SetHeld(g, held, by)
	if !held && !g.PendingStop().Force {
		c.gangs.WithdrawStop(g)
		c.checkpoints.CancelRequestedStop(g)
	}
}
