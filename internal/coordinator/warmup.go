package coordinator

import (
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/warmups"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

// ModelsDeclared is the registry's state. A term neither opens nor cancels warm-ups before the first one.
type ModelsDeclared struct {
	catalog.Declaration
	Reply int
}

// SubmitWarmups submits gangs as a user would, which reads their template and holds their versions.
// It is answered with WarmupsSubmitted, after any SubmitRequest.
type SubmitWarmups warmups.Request

// WarmupsSubmitted ends the SubmitWarmups of a Spec.Model.
type WarmupsSubmitted struct {
	Model string
	Err   error
}

func (ModelsDeclared) input()   {}
func (SubmitWarmups) action()   {}
func (WarmupsSubmitted) input() {}

// warmupAdapter describes gangs and lanes to the planner.
type warmupAdapter struct {
	*env
	lanes     *lanePool
	retention *retention
	planner   *warmups.Planner
	// gangs are the warm-up gangs that are not obsolete, oldest first.
	gangs []*entry
}

func newWarmups(e *env, lanes *lanePool, r *retention) *warmupAdapter {
	return &warmupAdapter{env: e, lanes: lanes, retention: r, planner: warmups.New()}
}

func (w *warmupAdapter) track(g *entry) {
	if g.spec.Warmup {
		w.gangs = append(w.gangs, g)
	}
}

func (w *warmupAdapter) ended(g *entry) {
	if shapesWarmups(g) {
		w.planner.Succeeded(g.spec)
	}
}

func shapesWarmups(g *entry) bool { return g.rec.State == gang.Succeeded && !g.mute }

func (w *warmupAdapter) declare(in ModelsDeclared) {
	w.planner.Declare(in.Declaration)
	w.act(Answer{Reply: in.Reply})
}

func (w *warmupAdapter) submitted(in WarmupsSubmitted) {
	if in.Err == nil {
		w.planner.Submitted(in.Model, "")
	} else if w.planner.Submitted(in.Model, clip(in.Err.Error())) && !errors.Is(in.Err, gang.ErrNotNow) {
		w.note("failed to submit warm-up gangs; will retry", "model", in.Model, "error", in.Err)
	}
}

func warmupGang(g *entry) warmups.Gang {
	return warmups.Gang{ID: g.rec.ID, Spec: g.spec, State: g.rec.State, Why: g.rec.Why, Ended: time.UnixMilli(g.rec.Times.Ended)}
}

func warmupLane(l *lane) warmups.Lane {
	return warmups.Lane{
		ID: l.rec.ID, Model: l.rec.Model, Template: l.rec.Template, Tenant: l.rec.Tenant, Reuse: l.rec.Reuse,
		GPUs: len(l.rec.GPUs), State: l.rec.State, Loaded: l.loaded(), Gang: l.rec.Gang, IdleUntil: l.idleUntil,
	}
}

func (w *warmupAdapter) state() warmups.State {
	s := warmups.State{Now: w.now, Models: w.cfg.Rules.Models, LaneIdle: w.cfg.LaneIdle, Lanes: w.lanesOf, Succeeded: w.succeeded}
	for _, g := range w.gangs {
		s.Gangs = append(s.Gangs, warmupGang(g))
	}
	return s
}

func (w *warmupAdapter) lanesOf(model string) iter.Seq[warmups.Lane] {
	return func(yield func(warmups.Lane) bool) {
		for _, l := range w.lanes.all() {
			if l.rec.Model == model && !yield(warmupLane(l)) {
				return
			}
		}
	}
}

func (w *warmupAdapter) succeeded(yield func(*gang.Spec) bool) {
	for _, g := range w.retention.ended {
		if shapesWarmups(g) && !yield(g.spec) {
			return
		}
	}
}

// closeReason says why an idle lane closes now, or returns "".
func (w *warmupAdapter) closeReason(l *lane) string {
	return warmups.CloseReason(w.lanes.outdated(l), !w.now.Before(l.idleUntil), w.cfg.LaneIdle, func() bool {
		minWarm := w.model(l.rec.Model).MinWarm
		reconnecting := !l.connected() && w.now.Sub(l.conn.since) < l.grace()
		return minWarm > 0 && (reconnecting || w.lanes.keeps(l)) && w.planner.Keeps(warmupLane(l), minWarm, w.engine.Cluster().ModelLanes)
	})
}

// reconcileWarmups submits the warm-up gangs that the targets lack, and cancels the queued ones that none needs.
func (c *Core) reconcileWarmups() {
	w := c.warmups
	if !c.deciding() || !w.planner.Due(c.now) {
		return
	}
	w.gangs = slices.DeleteFunc(w.gangs, func(g *entry) bool { return warmupGang(g).Obsolete(c.now) })
	requests, needed := w.planner.Reconcile(w.state())
	for _, r := range requests {
		c.act(SubmitWarmups(r))
	}
	for _, g := range w.gangs {
		if g.rec.State == gang.Queued && !needed[g.rec.ID] {
			c.leaveRoom(usual)
			c.endQueued(g, gang.Cancelled, warmups.Withdrawn)
		}
	}
}

// finishWarmup ends a warm-up gang whose lanes are ready, without sending them a run.
func (c *Core) finishWarmup(g *entry) {
	if !c.move(g, gang.Running) {
		return
	}
	g.rec.Times.Started, g.runBegan = gang.Millis(c.now), c.now
	for _, l := range g.lanes {
		c.lanes.reach(l, partDone)
	}
	c.finish(g)
}

// Warmth counts the lanes of the rollout of a NAME@VERSION. It is zero unless that has been declared.
func (v View) Warmth(model string) catalog.Warmth {
	return v.core.warmups.planner.Warmth(v.core.warmups.state(), model)
}
