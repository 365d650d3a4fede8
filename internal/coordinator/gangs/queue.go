package gangs

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/templates"
	"github.com/gangd/gangd/internal/coordinator/timings"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Describer describes queued gangs to the engine.
type Describer interface {
	// ForEngine returns the gang for its next attempt.
	ForEngine(*Gang) scheduler.Gang
	// Held reports whether the engine must not start the gang.
	Held(*Gang) bool
	// RecordArrival is called when a gang first becomes eligible to start.
	RecordArrival(*Gang)
}

// Queue moves queued gangs into and out of the engine, and delays those that are backing off after a failure.
type Queue struct {
	step      *step.Step
	engine    *feed.Engine
	gangs     *Table
	templates *templates.Registry
	describer Describer

	inEngine        int               // the number of gangs in the engine's queue
	delayed         map[gang.ID]*Gang // the gangs that are backing off
	avoiding        map[gang.ID]*Gang // the gangs with entries in Avoid that have not expired
	awaitingWriters map[gang.ID]*Gang // the gangs with lost writers
	avoidanceSwept  time.Time
}

// NewQueue returns an empty queue.
func NewQueue(s *step.Step, engine *feed.Engine, table *Table, registry *templates.Registry, describer Describer) *Queue {
	return &Queue{
		step: s, engine: engine, gangs: table, templates: registry, describer: describer, delayed: make(map[gang.ID]*Gang),
		avoiding: make(map[gang.ID]*Gang), awaitingWriters: make(map[gang.ID]*Gang),
	}
}

// HoldForBackoff keeps a queued gang out of the engine until its notBefore.
func (q *Queue) HoldForBackoff(g *Gang) { q.delayed[g.rec.ID] = g }

// BackingOff returns the gangs that are out of the engine only because of a backoff, sorted by ID.
func (q *Queue) BackingOff() (out []*Gang) {
	for _, id := range step.SortedKeys(q.delayed) {
		if g := q.delayed[id]; g.rec.State == gang.Queued && !g.inEngine && !g.rec.Held && len(g.rec.LostWriters) == 0 && !g.rec.Blocked && q.templates.Problem(g.rec.Template) == "" {
			out = append(out, g)
		}
	}
	return out
}

// Empty reports whether no gang is in the engine's queue or backing off.
func (q *Queue) Empty() bool { return q.inEngine == 0 && len(q.delayed) == 0 }

func (q *Queue) setInEngine(g *Gang, in bool) {
	switch {
	case in && !g.inEngine:
		q.inEngine++
	case !in && g.inEngine:
		q.inEngine--
	}
	g.inEngine = in
}

// EnqueueAll submits all restored gangs that are ready to be placed to the engine.
func (q *Queue) EnqueueAll() {
	var together scheduler.Together
	for _, g := range q.gangs.All() {
		q.trackAvoidance(g)
		if !g.rec.Blocked && !g.rec.State.Placed() && !g.rec.State.Terminal() && !q.step.Now().Before(g.notBefore) && q.templates.Problem(g.rec.Template) == "" {
			together = append(together, scheduler.Submit{Gang: q.describer.ForEngine(g)})
			q.setInEngine(g, true)
		}
	}
	q.engine.Report(together, "restore the queue")
}

// enqueue submits an eligible gang to the engine. It does nothing while a new leader is still reconciling, because
// EnqueueAll then submits the gang later.
func (q *Queue) enqueue(g *Gang) {
	if q.step.Deciding() && !g.rec.Blocked && q.templates.Problem(g.rec.Template) == "" {
		q.setInEngine(g, true)
		q.engine.Report(scheduler.Submit{Gang: q.describer.ForEngine(g)}, "requeue gang %s", g.rec.ID)
	}
}

// Dequeue withdraws a gang from the engine's queue, if it is there.
func (q *Queue) Dequeue(g *Gang) {
	if g.inEngine {
		q.setInEngine(g, false)
		q.engine.Report(scheduler.Withdraw{ID: g.rec.ID}, "dequeue")
	}
}

// Resubmit makes the engine reevaluate a gang in its queue.
func (q *Queue) Resubmit(g *Gang) {
	q.Dequeue(g)
	q.enqueue(g)
}

// ReportCheckpointChange reports a queued gang's new checkpoint, and the nodes that hold it, to the engine.
func (q *Queue) ReportCheckpointChange(g *Gang) {
	if g.inEngine {
		current := g.ForEngine()
		q.engine.Report(scheduler.CheckpointSet{ID: current.ID, Home: current.Home, Upload: current.Upload, Done: current.Done}, "update the checkpoint of gang %s", current.ID)
	}
}

// EndBackoffs enqueues the gangs whose backoff has expired.
func (q *Queue) EndBackoffs() {
	for _, id := range step.SortedKeys(q.delayed) {
		g := q.delayed[id]
		if q.step.Now().Before(g.notBefore) {
			continue
		}
		delete(q.delayed, id)
		if g.rec.State == gang.Queued && !g.inEngine {
			q.enqueue(g)
		}
	}
}

// Add stores accepted gangs, and submits the ones that are not blocked to the engine.
func (q *Queue) Add(accepted []*Gang, validated map[string]msg.Template) {
	var together scheduler.Together
	for _, g := range accepted {
		if !g.rec.Blocked {
			if q.step.Deciding() { // otherwise EnqueueAll submits the gang later
				q.setInEngine(g, true)
				together = append(together, scheduler.Submit{Gang: q.describer.ForEngine(g)})
			}
			q.describer.RecordArrival(g)
		}
		q.gangs.insert(g)
		q.trackAvoidance(g)
		q.templates.Read(g.rec.Template, validated[g.rec.Template])
	}
	q.gangs.create(accepted) // store them before any decision about them
	q.engine.Report(together, "queue accepted gangs")
}

// maxReestimated limits the gangs that one call to Reestimate resubmits.
const maxReestimated = 1000

// Reestimate resubmits the oldest queued gangs that have the same timing class as like. That gives a burst of similar
// gangs an estimate from the timings of its first runs. It skips gangs that would lose a reservation, and gangs that
// have preempted others. preemptors holds the latter, and Reestimate adds to it.
func (q *Queue) Reestimate(like *gang.Spec, preemptors map[gang.ID]bool) {
	var stale []*Gang
	for _, g := range q.gangs.All() {
		switch {
		case g.rec.EndedAttempt() != nil:
			preemptors[g.rec.EndedAttempt().For] = true
		case g.inEngine && g.spec.Estimate == 0 && len(stale) < maxReestimated && timings.ClassOf(g.spec) == timings.ClassOf(like):
			stale = append(stale, g)
		}
	}
	for _, g := range stale {
		if starts, _, _ := q.engine.ExpectedTimes(g.rec.ID, q.step.Now()); starts.IsZero() && !preemptors[g.rec.ID] {
			q.Resubmit(g)
		}
	}
}

// Requeue returns a stopped gang to its old position, after any backoff.
func (q *Queue) Requeue(g *Gang) {
	if !q.gangs.move(g, gang.Queued) {
		return
	}
	q.gangs.DiscardExits(g)
	if g.rec.EndedAttempt() == nil { // a new leader stopped the gang because of a damaged record
		q.gangs.RecordAttempt(g, g.rec.Why, nil)
	}
	q.updateNodePreferences(g)
	q.gangs.recordHome(g)
	r := q.gangs.edit(g)
	r.Members = nil
	r.Times = gang.Times{Queued: gang.Millis(step.Latest(q.step.Now(), g.notBefore))}
	r.PendingStop = gang.PendingStop{}
	if r.Held {
		q.gangs.pipelines.revisit(g) // a held gang gives up its slot in an array
	}
	g.lanes = nil
	g.stepsByRank = nil
	g.cause = causeKnown
	g.resumeFromNewest()
	if q.step.Now().Before(g.notBefore) {
		q.HoldForBackoff(g)
	} else {
		q.enqueue(g)
	}
}

// Delay withdraws a gang from the engine for the given duration. The delay is not stored.
func (q *Queue) Delay(g *Gang, d time.Duration) {
	q.Dequeue(g)
	g.notBefore = q.step.Now().Add(d)
	q.HoldForBackoff(g)
}

// Respecify replaces a gang's specification.
func (q *Queue) Respecify(g *Gang, spec *gang.Spec) {
	queued := g.inEngine
	q.Dequeue(g)
	q.gangs.replaceSpec(g, spec).Tier = spec.Tier
	if queued {
		q.enqueue(g)
	}
}

// ApplyTemplateHold withdraws a template's queued gangs from the engine if the template is on hold, and otherwise
// resubmits them.
func (q *Queue) ApplyTemplateHold(name string) {
	for _, g := range q.gangs.All() {
		if g.rec.State != gang.Queued || g.rec.Template != name {
			continue
		}
		if q.templates.Problem(name) != "" {
			q.Dequeue(g)
		} else if !g.inEngine && !q.step.Now().Before(g.notBefore) {
			q.enqueue(g)
		}
		q.step.Notify(g.rec.ID)
	}
}
