package coordinator

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// pendingReply is a reply with gang statuses, which are read after the engine has made this step's decisions.
type pendingReply struct {
	reply int
	gangs []*gangs.Gang
	err   error
}

func (c *Core) sendReplies() {
	if len(c.replies) == 0 {
		return
	}
	reasons := c.engine.Explainer(c.step.Now())
	for _, reply := range c.replies {
		out := msg.Answer{Reply: reply.reply, Err: reply.err}
		for _, g := range reply.gangs {
			out.Statuses = append(out.Statuses, c.reader.Describe(g, true, reasons))
		}
		c.step.AddAction(out)
	}
	c.replies = nil
}

// submit accepts all gangs of a request or none.
func (c *Core) submit(in msg.SubmitRequest) {
	accepted, err := c.gangs.Replay(in.Specs)
	if accepted == nil && err == nil {
		err = in.Rejected
		if err == nil {
			accepted, err = c.admission.accept(in)
			err = c.retryableWhileReconciling(err)
		}
	}
	c.replies = append(c.replies, pendingReply{in.Reply, accepted, err})
}

// retryableWhileReconciling turns a new leader's refusal into a retryable error. Until the nodes have reported, the
// leader knows them only from Nomad, which may not list their GPUs yet.
func (c *Core) retryableWhileReconciling(err error) error {
	if !c.step.Deciding() && errors.As(err, new(*gang.RefusedError)) {
		return fmt.Errorf("accept gangs: %w", step.ErrReconciling)
	}
	return err
}

// hold holds a queued gang, or releases a gang that is queued or pausing. A forced release also ends the wait for
// lost writers. A forced release succeeds in any state, because that wait can end by itself at any moment.
func (c *Core) hold(in msg.HoldRequest) {
	g, err := c.queue.Waiting(in.ID)
	if errors.Is(err, gang.ErrNotWaiting) && !in.Held {
		g = c.gangs.Get(in.ID)
		switch {
		case isPausing(g):
			err = nil
		case in.Force:
			c.queue.WaiveWriters(g)
			c.replies = append(c.replies, pendingReply{in.Reply, []*gangs.Gang{g}, nil})
			return
		}
	}
	if err == nil && !in.Held {
		err = checkRelease(in.By, g)
	}
	if err != nil {
		verb := "release"
		if in.Held {
			verb = "hold"
		}
		c.step.Reply(in.Reply, fmt.Errorf("%s gang %s: %w", verb, in.ID, err))
		return
	}
	if in.Force {
		c.queue.WaiveWriters(g)
	}
	c.setHeld(g, in.Held, in.By)
	c.replies = append(c.replies, pendingReply{in.Reply, []*gangs.Gang{g}, nil})
}

func (c *Core) reorder(in msg.ReorderRequest) {
	g, err := c.queue.Waiting(in.ID)
	if err == nil {
		err = c.queue.MoveTo(g, in)
	}
	if err != nil {
		c.step.Reply(in.Reply, fmt.Errorf("reorder gang %s: %w", in.ID, err))
		return
	}
	c.replies = append(c.replies, pendingReply{in.Reply, []*gangs.Gang{g}, nil})
}

// checkRelease returns an error if a tenant tries to release an operator's hold.
func checkRelease(by gang.Actor, all ...*gangs.Gang) error {
	if by != gang.ByOperator && slices.ContainsFunc(all, func(g *gangs.Gang) bool { return g.OperatorHold() && !g.State().Terminal() }) {
		return gang.ErrOperatorHold
	}
	return nil
}

// cancel ends a queued gang immediately, and a placed gang when its processes are gone.
func (c *Core) cancel(in msg.CancelRequest) {
	g := c.gangs.Get(in.ID)
	if g == nil {
		c.step.Reply(in.Reply, fmt.Errorf("cancel gang %s: %w", in.ID, gang.ErrNotFound))
		return
	}
	err := c.stopper.cancel(g)
	c.replies = append(c.replies, pendingReply{in.Reply, []*gangs.Gang{g}, err})
}

func (c *Core) changeArray(in msg.ArrayRequest) error {
	if !c.step.Deciding() {
		return step.ErrReconciling
	}
	if err := checkRelease(in.By, c.gangs.Elements(in.ID)...); err != nil && in.Action == gang.ReleaseArray {
		return fmt.Errorf("release array %s: %w", in.ID, err)
	}
	// Iterate backward. The changes may span several transactions, and a failover between two of them must not leave
	// a free slot in which a later element would start.
	for _, g := range slices.Backward(c.gangs.Elements(in.ID)) {
		c.step.Reserve()
		switch {
		case in.Action == gang.CancelArray:
			_ = c.stopper.cancel(g) // it fails only for an element that has finished
		case g.State() == gang.Queued, in.Action == gang.ReleaseArray && isPausing(g):
			c.setHeld(g, in.Action == gang.HoldArray, in.By)
		}
	}
	return nil
}

func (c *Core) redact(id gang.ID) error {
	g := c.gangs.Get(id)
	switch {
	case g == nil:
		return nil
	case !c.step.Deciding() || !g.State().Terminal() || c.retention.Archiving(g):
		return fmt.Errorf("redact gang %s: it is still live, or being reconciled or archived: %w", id, gang.ErrNotNow)
	}
	c.gangs.Redact(g)
	return nil
}

// startQuarantine quarantines a GPU on an operator's request. A gang that is using the GPU continues, because nothing
// shows that its results are wrong.
func (c *Core) startQuarantine(in msg.QuarantineRequest) error {
	if node, _, _ := c.nodes.Locate(in.UUID); node == "" {
		return gang.RefuseField("gpu", "no node has a GPU with UUID %q", in.UUID)
	}
	c.health.Quarantine([]string{in.UUID}, gang.Quarantine{Why: cmp.Or(in.Why, "requested by an operator"), Manual: true})
	return nil
}

// endQuarantine releases a GPU on request. If the GPU was quarantined for an abandoned lane, all GPUs of that lane
// are released. That is safe because the node itself refuses to start ranks while the old processes remain.
func (c *Core) endQuarantine(in msg.EndQuarantineRequest) error {
	q, err := c.health.Find(in.GPU)
	by := "operator"
	if in.CheckedSince != 0 {
		by = "health check"
		if q.Since != in.CheckedSince {
			err = gang.ErrNoQuarantine
		}
	}
	if err != nil {
		return fmt.Errorf("release GPU %q from quarantine: %w", in.GPU, err)
	}
	c.step.Log("GPU released from quarantine by "+by, "gpu", q.UUID, "was", q.Why)
	c.health.Release(func(other gang.Quarantine) bool { return other.UUID == q.UUID || q.Lane != "" && other.Lane == q.Lane })
	if l := c.lanes.Get(q.Lane); l != nil && !l.Freed() {
		c.lanes.MarkAllocationEnded(l)
		c.stopper.handleLaneClosed(l)
	}
	return nil
}
