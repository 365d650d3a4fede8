package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// ArrayRequest applies an action to each element of an array whose state allows it.
type ArrayRequest struct {
	ID     gang.ID
	Action gang.ArrayAction
	By     gang.Actor
	Reply  int
}

func (ArrayRequest) input() {}

func (c *Core) changeArray(in ArrayRequest) {
	if !c.deciding() {
		c.act(Answer{Reply: in.Reply, Err: fmt.Errorf("the new leader is still reconciling cluster state: %w", gang.ErrNotNow)})
		return
	}
	if err := mayRelease(in.By, c.gangs.group(in.ID).gangs...); err != nil && in.Action == gang.ReleaseArray {
		c.act(Answer{Reply: in.Reply, Err: fmt.Errorf("release array %s: %w", in.ID, err)})
		return
	}
	// Backwards, so that a failover between two transactions frees no slot for a later element.
	for _, g := range slices.Backward(c.gangs.group(in.ID).gangs) {
		c.leaveRoom(usual)
		switch {
		case in.Action == gang.CancelArray:
			_ = c.cancelEntry(g) // it fails only for an element that has finished
		case g.rec.State == gang.Queued:
			c.queue.setHeld(g, in.Action == gang.HoldArray, in.By)
		}
	}
	c.act(Answer{Reply: in.Reply})
}

// Group returns the gang with an ID or, by index, the unarchived elements of the array with that ID.
func (v View) Group(id gang.ID) []gang.Status {
	var out []gang.Status
	reasons := v.core.engine.Explainer(v.core.now)
	for _, g := range v.core.gangs.group(id).gangs {
		s := v.describe(g, false, reasons)
		s.Spec = g.spec.WithoutSecrets()
		out = append(out, s)
	}
	return out
}
