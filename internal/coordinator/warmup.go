package coordinator

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// warmupEvery is the interval at which lanes are counted, and those of rollouts are opened.
	warmupEvery = time.Second
	// minWarmEvery is longer, so that min_warm does not fight other models for every free GPU.
	minWarmEvery = 10 * time.Second
	// warmupBackoff is the pause after a warm-up gang has failed or a user has cancelled it.
	warmupBackoff = time.Minute
	// warmupWithdrawn is the stop reason of the warm-up gangs that gangd cancels itself.
	warmupWithdrawn = "cancelled because its lane is no longer needed"
)

// ModelsDeclared is the registry's state. A term neither opens nor cancels warm-ups before the first one.
type ModelsDeclared struct {
	catalog.Declaration
	Reply int
}

// SubmitWarmups submits gangs as a user would, which reads their template and holds their versions.
// It is answered with WarmupsSubmitted, after any SubmitRequest.
type SubmitWarmups struct {
	Spec  gang.Spec
	Count int
}

// WarmupsSubmitted ends the SubmitWarmups of a Spec.Model.
type WarmupsSubmitted struct {
	Model string
	Err   error
}

func (ModelsDeclared) input()   {}
func (SubmitWarmups) action()   {}
func (WarmupsSubmitted) input() {}

// warmups keeps as many lanes open as min_warm and rollouts need. It stores nothing: a new leader has the
// configuration, the registry's declaration, and the records of lanes and gangs.
type warmups struct {
	*env
	lanes     *lanePool
	retention *retention

	declared *catalog.Declaration // nil until the first one
	// histories are those of the models that have min_warm or a rollout's target, by name.
	histories map[string]*modelHistory
	// gangs are the warm-up gangs that are live, or ended within warmupBackoff.
	gangs       []*entry
	submissions map[string]*warmupSubmission // by Spec.Model
	minimum     map[string]minimumLanes      // by model name
	due         time.Time
}

// minimumLanes are the lanes that the target of a min_warm keeps open.
type minimumLanes struct {
	target warmTarget
	kept   map[gang.LaneID]bool
}

// warmupSubmission is the latest SubmitWarmups of a target.
type warmupSubmission struct {
	inFlight bool
	next     time.Time
	refusal  string
}

func newWarmups(e *env, lanes *lanePool, r *retention) *warmups {
	return &warmups{
		env: e, lanes: lanes, retention: r, histories: make(map[string]*modelHistory),
		submissions: make(map[string]*warmupSubmission), minimum: make(map[string]minimumLanes),
	}
}

func (w *warmups) track(g *entry) {
	if g.spec.Warmup {
		w.gangs = append(w.gangs, g)
	}
}

func (w *warmups) declare(in ModelsDeclared) {
	before := w.declared
	w.declared, w.due = &in.Declaration, zeroTime
	for name, h := range w.histories {
		h.follow(mainVersion(before, name), mainVersion(w.declared, name))
	}
	w.act(Answer{Reply: in.Reply})
}

func (w *warmups) submitted(in WarmupsSubmitted) {
	s := w.submissions[in.Model]
	if s == nil {
		return
	}
	previous := s.refusal
	s.inFlight, s.refusal = false, ""
	if in.Err != nil {
		s.refusal = clip(in.Err.Error())
	}
	if in.Err != nil && s.refusal != previous && !errors.Is(in.Err, gang.ErrNotNow) {
		w.note("failed to submit warm-up gangs; will retry", "model", in.Model, "error", in.Err)
	}
}

// reconcileWarmups submits the warm-up gangs that the targets lack, and cancels the queued ones that none needs.
func (c *Core) reconcileWarmups() {
	w := c.warmups
	if !c.deciding() || w.declared == nil || c.now.Before(w.due) {
		return
	}
	w.due = c.now.Add(warmupEvery)
	w.gangs = slices.DeleteFunc(w.gangs, func(g *entry) bool { return g.rec.State.Terminal() && !w.backsOff(g) })
	targets, needed := w.targets(), make(map[*entry]bool)
	maps.DeleteFunc(w.submissions, func(model string, s *warmupSubmission) bool {
		return !s.inFlight && !slices.ContainsFunc(targets, func(t warmTarget) bool { return t.spec.Model == model })
	})
	clear(w.minimum)
	for _, t := range targets {
		have := w.supplyOf(t)
		missing := max(0, t.lanes-len(have.ready)-have.opening)
		for _, g := range have.queued[:min(missing, len(have.queued))] {
			needed[g] = true
		}
		if !t.rollout {
			w.minimum[gang.ModelName(t.spec.Model)] = minimumLanes{t, mostRecentlyUsed(have.ready, t.lanes)}
		}
		if have.failure == "" {
			w.submit(t, min(missing, MaxSpecs-have.opening)-len(have.queued))
		}
	}
	for _, g := range w.gangs {
		if g.rec.State == gang.Queued && !needed[g] {
			c.leaveRoom(usual)
			c.endQueued(g, gang.Cancelled, warmupWithdrawn)
		}
	}
}

func (w *warmups) submit(t warmTarget, count int) {
	s := tallyOf(w.submissions, t.spec.Model)
	if count <= 0 || s.inFlight || w.now.Before(s.next) {
		return
	}
	s.inFlight = true
	if !t.rollout {
		s.next = w.now.Add(minWarmEvery)
	}
	w.act(SubmitWarmups{Spec: t.spec.WarmupSpec(), Count: count})
}

func (w *warmups) backsOff(g *entry) bool {
	unsuccessful := g.rec.State == gang.Failed || g.rec.State == gang.Cancelled && g.rec.Why != warmupWithdrawn
	return unsuccessful && w.now.Sub(time.UnixMilli(g.rec.Times.Ended)) < warmupBackoff
}

// warmSupply is what a target already has.
type warmSupply struct {
	ready   []*lane
	opening int
	queued  []*entry // oldest first
	// failure says why no warm-up gang may be submitted.
	failure string
}

func (w *warmups) supplyOf(t warmTarget) (s warmSupply) {
	for _, l := range w.lanes.all() {
		switch {
		case !t.counts(&l.rec):
		case l.loaded():
			s.ready = append(s.ready, l)
		case l.rec.State == gang.LaneOpening || l.rec.State == gang.LaneIdle: // the latter is switching models
			s.opening++
		}
	}
	for _, g := range w.gangs {
		switch {
		case !t.submitted(g.spec):
		case g.rec.State == gang.Queued:
			s.queued = append(s.queued, g)
		case w.backsOff(g):
			s.failure = "gang " + string(g.rec.ID) + ": " + g.rec.Why
		case g.rec.State == gang.Recovering || g.rec.State == gang.Preempting || g.rec.State == gang.Stopping:
			s.opening++ // its lane is closing, and it will be retried or cause a back-off
		}
	}
	if w.cfg.LaneIdle == 0 || !t.spec.SharesLanes() {
		s.failure = `opening lanes in advance requires a nonzero lane_idle, reuse = "any" and no overrides`
	}
	return s
}

// mostRecentlyUsed selects up to n lanes, those that have a gang first.
func mostRecentlyUsed(lanes []*lane, n int) map[gang.LaneID]bool {
	slices.SortStableFunc(lanes, func(a, b *lane) int {
		return cmp.Or(cmp.Compare(b.rec.Gang, a.rec.Gang), b.idleUntil.Compare(a.idleUntil))
	})
	out := make(map[gang.LaneID]bool)
	for _, l := range lanes[:min(n, len(lanes))] {
		out[l.rec.ID] = true
	}
	return out
}

// withinMinWarm reports whether min_warm keeps an idle lane open. Until a model has a target, any of its lanes count.
func (w *warmups) withinMinWarm(l *lane) bool {
	name, least := gang.ModelName(l.rec.Model), w.model(l.rec.Model).MinWarm
	reconnecting := !l.connected() && w.now.Sub(l.conn.since) < l.grace()
	if least == 0 || !w.lanes.keeps(l) && !reconnecting {
		return false
	}
	if m, hasTarget := w.minimum[name]; hasTarget {
		return m.kept[l.rec.ID] || len(m.kept) < least && m.target.counts(&l.rec)
	}
	return w.engine.Cluster().ModelLanes(name) <= least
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
	w := v.core.warmups
	for _, declared := range cmp.Or(w.declared, new(catalog.Declaration)).Warming {
		if declared.Spec.Model != model {
			continue
		}
		have := w.supplyOf(warmTarget{spec: declared.Spec})
		if s := w.submissions[model]; s != nil {
			have.failure = cmp.Or(have.failure, s.refusal)
		}
		return catalog.Warmth{Ready: len(have.ready), Pending: have.opening + len(have.queued), Failure: have.failure}
	}
	return catalog.Warmth{}
}
