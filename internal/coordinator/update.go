package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

// UpdateRequest changes a gang, or the unfinished elements of an array. Nothing changes on an error.
type UpdateRequest struct {
	ID     gang.ID
	Update gang.Update
	Reply  int
}

func (UpdateRequest) input() {}

func (c *Core) update(in UpdateRequest) error {
	gangs, err := c.updatable(in)
	if err != nil {
		return fmt.Errorf("update %s: %w", in.ID, err)
	}
	specs := make([]gang.Spec, len(gangs))
	for i, g := range gangs {
		if specs[i], err = c.updated(g, in.Update); err != nil {
			return gang.NameRefused(g.spec.Name, err)
		}
	}
	if err := c.rates.check(c.cfg.Policy, specs, c.now); err != nil {
		return err
	}
	c.rates.count(c.cfg.Policy, specs, c.now)
	for i, g := range gangs {
		if s := &specs[i]; s.Tier != g.spec.Tier || s.MaxRun != g.spec.MaxRun || s.Estimate != g.spec.Estimate {
			c.leaveRoom(usual)
			c.respecify(g, s)
		}
	}
	return nil
}

// updatable returns the gangs to which an update applies. A placed gang keeps its tier, because it
// was given its GPUs and is charged under it.
func (c *Core) updatable(in UpdateRequest) ([]*entry, error) {
	gangs := slices.Clone(c.gangs.group(in.ID).gangs)
	gangs = slices.DeleteFunc(gangs, func(g *entry) bool { return g.rec.State.Terminal() })
	switch {
	case !c.deciding():
		return nil, fmt.Errorf("the new leader is still reconciling cluster state: %w", gang.ErrNotNow)
	case len(gangs) == 0:
		return nil, gang.ErrTerminal
	}
	gangs = slices.DeleteFunc(gangs, func(g *entry) bool {
		return g.rec.State.Placed() && in.Update.Tier != "" && in.Update.Tier != g.rec.Tier
	})
	if len(gangs) == 0 {
		return nil, fmt.Errorf("the tier can change only while queued: %w", gang.ErrNotWaiting)
	}
	return gangs, nil
}

// updated returns a gang's new specification, if policy allows it.
func (c *Core) updated(g *entry, u gang.Update) (gang.Spec, error) {
	spec := u.Apply(*g.spec)
	if !policy.Governs(&spec) || g.noSpec {
		return spec, gang.Refuse("gangd manages this gang itself, so it cannot be updated")
	}
	if err := spec.ValidateDemand(); err != nil {
		return spec, gang.Refuse("%v", err)
	}
	if spec.Tier != g.spec.Tier {
		if _, err := c.pools.admission.check(spec); err != nil {
			return spec, err
		}
	}
	// A new estimate alone does not bring a gang under limits that were set after it was accepted.
	if u.MaxRun != nil || spec.Tier != g.spec.Tier {
		if err := c.cfg.Policy.ApplyTier(&spec); err != nil {
			return spec, err
		}
	}
	ran := time.Duration(g.rec.RunMillis) * time.Millisecond
	if !g.runBegan.IsZero() {
		ran = c.ranFor(g)
	}
	if spec.MaxRun != g.spec.MaxRun && spec.MaxRun > 0 && spec.MaxRun <= ran {
		return spec, gang.RefuseField("max_run", "the gang has already run for %s, so %s would end it at once; cancel it instead", ran.Round(time.Second), spec.MaxRun)
	}
	if spec.MaxRun != g.spec.MaxRun && g.grace.is(graceMaxRun) {
		return spec, gang.RefuseField("max_run", "the gang has reached its max_run and is saving its last checkpoint; continue it with gangd rerun -resume")
	}
	return spec, nil
}

// respecify replaces a gang's specification, which the engine and views share and nobody may modify.
func (c *Core) respecify(g *entry, spec *gang.Spec) {
	old, queued := g.spec, g.inEngine
	c.queue.dequeue(g)
	g.spec, g.rec.Tier = spec, spec.Tier
	if g.storage == storageWritten {
		g.storage = storageRedacted
	}
	if c.touch(g); queued {
		c.queue.enqueue(g)
	}
	if c.gangs.active(g.run()) == nil {
		return
	}
	if spec.Estimate != old.Estimate && spec.Estimate > 0 {
		remaining := max(0, spec.Estimate-c.engine.Done(g.rec.ID, c.now))
		c.engine.tellLater(scheduler.Progress{ID: g.rec.ID, Attempt: g.rec.Attempt, Remaining: remaining})
	}
	for _, l := range g.lanes {
		if spec.MaxRun != old.MaxRun && l.connected() && l.laneRun() == g.run() && l.order == orderRun {
			c.act(AdmitLane{To: l.keeper(), MaxRun: new(g.runTimeLeft())}) // others are told when they reconnect
		}
	}
}
