package coordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/timings"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// estimator measures load, run, step and checkpoint times, and gives the engine those
// that neither the operator nor the user has declared.
type estimator struct {
	env     *env
	history *timings.History
}

func (e *estimator) restore(records []*timings.Record) {
	e.history.Restore(records)
	e.reportLoads()
}

func (e *estimator) reportLoads() {
	for _, class := range e.history.LoadClasses() {
		e.reportLoad(class)
		e.reportWake(class)
	}
}

func (e *estimator) expire(before time.Time) { e.history.Expire(before) }

// forEngine returns the gang for its next attempt, with the current estimates.
func (e *estimator) forEngine(g *entry) scheduler.Gang {
	out := g.forEngine()
	out.Spec, out.Held = e.complete(g.spec), e.env.held(g)
	e.env.pools.spot.enqueued(out)
	out.Within = e.nodeSets(g)
	return out
}

// nodeSets names the node sets to which a gang is restricted.
func (e *estimator) nodeSets(g *entry) []string {
	cached := e.env.caches.Track(e.env.now, g.rec.ID, g.spec)
	return slices.Concat(cached, e.env.templateNodes.setsOf(g.spec), e.env.namedNodes.setsOf(g), e.env.pools.spot.sets(g.rec.ID))
}

func (e *estimator) complete(spec *gang.Spec) *gang.Spec { return e.history.Complete(spec) }

// loadTimer measures a lane's load. It stays zero unless this leader saw the load begin and end.
type loadTimer struct {
	began time.Time
	took  time.Duration
}

func (t *loadTimer) stop(now time.Time) {
	if !t.began.IsZero() {
		*t = loadTimer{took: now.Sub(t.began)}
	}
}

// loaded records a lane's load once it has accepted a run. Only then is it known whether
// its ranks speak the runner protocol, without which no weights stay loaded.
func (e *estimator) loaded(g *entry, l *lane) {
	if l.load.took > 0 && !g.mute {
		e.observe(g, timings.Load, l.load.took)
		e.reportLoad(timings.LoadClass(g.spec))
	}
	l.load = loadTimer{}
}

// restored measures a restore once the first step, which took so long, is done.
func (e *estimator) restored(g *entry, step time.Duration) {
	if g.resumed != nil && g.rec.Times.Ready != 0 && g.rec.Fence == e.env.cfg.Fence {
		e.observe(g, timings.Restore, max(0, e.env.now.Sub(time.UnixMilli(g.rec.Times.Ready))-step))
	}
}

func (e *estimator) saved(g *entry, took time.Duration) {
	if g.mute {
		return // the wait for a plain program's files does not predict an urgent save
	}
	e.observe(g, timings.Save, took)
	if g.pace > 0 {
		e.observe(g, timings.Step, g.pace)
	}
}

// succeeded measures a run, and reports whether that gave its class a first estimate.
func (e *estimator) succeeded(g *entry) bool {
	class := timings.ClassOf(g.spec)
	before := e.history.Estimate(class)
	if done := e.env.engine.Done(g.rec.ID, e.env.now); done > 0 {
		e.observe(g, timings.Run, done)
	}
	return before == 0 && e.history.Estimate(class) > 0
}

// maxReestimated bounds the work of reestimate.
const maxReestimated = 1000

// reestimate resubmits the oldest queued gangs of a class, so that a burst benefits from
// its own first runs. It skips those that would lose a reservation or a preemption.
func (q *gangQueue) reestimate(like *gang.Spec) {
	var stale []*entry
	preempts := make(map[gang.ID]bool)
	for _, g := range q.gangs.all() {
		switch {
		case g.grace != nil:
			preempts[g.grace.stop.For] = true
		case g.rec.EndedAttempt() != nil:
			preempts[g.rec.EndedAttempt().For] = true
		case g.inEngine && g.spec.Estimate == 0 && len(stale) < maxReestimated && timings.ClassOf(g.spec) == timings.ClassOf(like):
			stale = append(stale, g)
		}
	}
	for _, g := range stale {
		if starts, _, _ := q.engine.Expect(g.rec.ID, q.now); starts.IsZero() && !preempts[g.rec.ID] {
			q.dequeue(g)
			q.enqueue(g)
		}
	}
}

func (e *estimator) observe(g *entry, kind timings.Kind, took time.Duration) {
	if g.spec.Overrides != nil || g.spec.Warmup {
		return // a custom command or a warm-up says nothing about other gangs
	}
	class := timings.ClassOf(g.spec)
	if kind == timings.Load {
		class = timings.LoadClass(g.spec)
	}
	e.record(class, kind, took)
}

func (e *estimator) record(class timings.Class, kind timings.Kind, took time.Duration) {
	if evicted := e.history.Observe(class, kind, took, e.env.now); evicted.Model != "" && evicted.Tenant == "" {
		e.reportLoad(evicted)
		e.reportWake(evicted)
	}
}

// reportLoad updates the engine only on a noticeable change, because that visits every gang.
func (e *estimator) reportLoad(class timings.Class) {
	key, load := gang.LoadKey(class.Model, class.Template), e.history.Load(class)
	if load <= gang.LaneOpenTime {
		load = 0 // covered by the assumed cost of opening a lane
	}
	if e.env.model(class.Model).Load > 0 || !timings.Differs(e.env.engine.Load(key), load) {
		return
	}
	if err := e.env.engine.tell(scheduler.ModelLoad{Model: key, Load: load}); err != nil {
		e.env.fault("report load time to scheduler: %w", err)
		return
	}
	e.env.note("updated model load time", "model", class.Model, "template", cmp.Or(class.Template, class.Model), "load", load.Round(time.Millisecond))
}
