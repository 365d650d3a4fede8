package scheduler

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// RestoreEarlier is Restore for a snapshot that was taken under earlier rules. The engine
// decides under the current ones.
func RestoreEarlier(c Config, s Snapshot) (*Engine, error) {
	s.Waiting = slices.Clone(s.Waiting)
	for i := range s.Waiting {
		if g := &s.Waiting[i].Gang; g.Submitted.IsZero() {
			g.Submitted = s.Now
		}
	}
	e, err := Restore(c, s)
	if err == nil {
		// Shape keys have changed, and equal gangs must share a shape with later arrivals.
		e.queue.reshape(e.queue.where(func(*pending) bool { return true })...)
	}
	return e, err
}

// Follower reconstructs the state of an engine that ran under earlier rules. It takes the
// recorded events and imposes the recorded decisions, and decides nothing itself.
type Follower struct {
	e     *Engine
	rules earlierRules
	// promised lists the gangs whose last reserved start may still hold.
	promised []*pending
}

// NewFollower starts from a snapshot that was taken under an earlier revision of the rules.
func NewFollower(revision int, c Config, s Snapshot) (*Follower, error) {
	e, err := Restore(c, s)
	if err != nil {
		return nil, err
	}
	return &Follower{e: e, rules: newEarlierRules(e, revision, s), promised: e.queue.where(func(w *pending) bool { return !w.promise.start.IsZero() })}, nil
}

// Take is Engine.Take.
func (f *Follower) Take(event Event, now time.Time) error {
	return errors.Join(f.rules.advance(now), f.rules.take(event))
}

// Impose replaces Engine.Decide. An error describes a decision that contradicts the state,
// and leaves the follower unusable.
func (f *Follower) Impose(decisions []Decision) error {
	e := f.e
	e.resolveShapes()
	e.cluster.Relax()
	e.extendOverruns()
	e.calendar.Reset(e.now)
	for _, d := range decisions {
		if err := f.impose(d); err != nil {
			return err
		}
	}
	f.updatePlans()
	e.holdQuotas()
	f.inferReservations(decisions)
	f.noteOvertaking()
	e.cache.eventApplied()
	e.noteLeaders()
	e.waits.dropFlags()
	e.finish()
	return nil
}

func (f *Follower) impose(d Decision) error {
	switch d := d.(type) {
	case Start:
		return decisionError("start", d.ID, f.start(d))
	case Stop:
		return decisionError("stop", d.ID, f.stop(d))
	case CallOff:
		return decisionError("call off the stop of", d.ID, f.callOff(d))
	case Reserve:
		return decisionError("reserve GPUs for", d.ID, f.reserve(d))
	case Preload:
		return f.preload(d)
	case Wait:
		for _, id := range d.IDs {
			w := f.e.queue.byID[id]
			if w == nil {
				return decisionError("set the wait code of", id, errNotPending)
			}
			w.wait.obstacle = obstacle{d.Code, d.For}
		}
	}
	return nil
}

var (
	errNotPending = errors.New("it is not pending")
	errNotRunning = errors.New("that attempt is not running")
)

func decisionError(action string, id gang.ID, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot %s gang %s: %w", action, id, err)
}

func (f *Follower) start(d Start) error {
	e, w := f.e, f.e.queue.byID[d.ID]
	if w == nil {
		return errNotPending
	}
	if err := f.checkStart(w, d); err != nil {
		return err
	}
	planned, gpu := f.dropPlans(w.ID), e.cluster.Node(d.Placement[0].Node).Model
	slice := f.rules.grant(w, d)
	r := e.start(w, &placement.Result{Members: d.Placement, Size: sizeOf(w.sizes, d.Placement), GPU: gpu}, byShare, loan{})
	r.backfilled, r.slice = !planned, slice
	if f.rules.revision < 2 {
		r.ready = e.now.Add(w.timing(e.now).Startup(d.Warm == len(d.Placement)))
	}
	f.rules.amend(r, d.Owed)
	f.park(r, d.Rankings)
	return nil
}

// park keeps the recorded models in the host RAM of the lanes that a start has switched.
func (f *Follower) park(r *run, rankings [][]string) {
	for i, ranking := range rankings[:min(len(rankings), len(r.seats))] {
		s := r.seats[i]
		if l := s.Node.Lane(s.GPUs); l != nil && l.RAM != nil && len(ranking) > 0 {
			ram := *l.RAM
			ram.Parked = ranking[:min(len(ranking), len(ram.Parked))]
			s.Node.SetRAM(s.GPUs, &ram)
		}
	}
}

// checkStart ensures that a start is the gang's next attempt, on GPUs that exist and are free.
func (f *Follower) checkStart(w *pending, d Start) error {
	if d.Attempt != w.Attempt {
		return fmt.Errorf("its next attempt is %d, not %d", w.Attempt, d.Attempt)
	}
	if d.GPUs != d.Placement.GPUs() {
		return fmt.Errorf("its placement has %d GPUs, not %d", d.Placement.GPUs(), d.GPUs)
	}
	all := Adopt{Gang: w.Gang, Placement: d.Placement}
	for i, m := range d.Placement {
		n := f.e.cluster.Node(m.Node)
		if n == nil || len(m.GPUs) == 0 || slices.Max(m.GPUs) >= len(n.GPUs) {
			return fmt.Errorf("the cluster has no GPUs %v on node %s", m.GPUs, m.Node)
		}
		all.Held = append(all.Held, i)
	}
	_, err := all.holdings(f.e.runs)
	return err
}

// run finds an attempt that holds GPUs, which need not be the gang's newest.
func (f *Follower) run(id gang.ID, attempt int) *run {
	runs := f.e.runs
	if r := runs.byID[id]; r != nil && r.attempt == attempt {
		return r
	}
	if at := slices.IndexFunc(runs.byEnd, func(r *run) bool { return r.id == id && r.attempt == attempt }); at >= 0 {
		return runs.byEnd[at]
	}
	return nil
}

// stop also recreates the plans that the stop belongs to. Their GPUs are not recorded.
func (f *Follower) stop(d Stop) error {
	e, r := f.e, f.run(d.ID, d.Attempt)
	if r == nil {
		return errNotRunning
	}
	resize := &plan{owner: r.id, resizes: true, target: &placement.Result{}, tenant: r.tenant, more: max(0, d.To-r.size.GPUs())}
	if d.For != "" {
		w := e.queue.byID[d.For]
		if w == nil {
			return fmt.Errorf("its preemptor %s is not pending", d.For)
		}
		if w.plan == nil || w.plan.resizes || !w.plan.by.Equal(d.By) {
			f.dropPlans(w.ID)
			w.plan = &plan{owner: w.ID, target: &placement.Result{}, by: d.By, tenant: w.tenant, more: w.Spec.GPUs}
			e.plans.add(w.plan)
		}
		w.plan.victims, r.plan, resize.by = append(w.plan.victims, r), w.plan, d.By
	}
	if d.Cause == Resized || d.Cause == Moved {
		e.plans.add(resize)
	}
	e.stop(r, d)
	return nil
}

func (f *Follower) preload(d Preload) error {
	n, gpus := f.e.cluster.Node(d.Place.Node), cluster.MaskOf(d.Place.GPUs)
	if n == nil || n.Lane(gpus) == nil || !n.Lane(gpus).Switches(d.Model, gpus) {
		return fmt.Errorf("cannot preload model %s: node %s has no lane for it on GPUs %v", gang.ModelOfLaneKey(d.Model), d.Place.Node, d.Place.GPUs)
	}
	(&preloadRound{preloader: f.e.preloader}).order(n, n.Lane(gpus), d.Model, d.Evict)
	return nil
}

// callOff has nothing left to do if the event, such as a Withdraw, called off the plan.
func (f *Follower) callOff(d CallOff) error {
	r := f.run(d.ID, d.Attempt)
	if r == nil {
		return errNotRunning
	}
	if r.plan != nil {
		f.e.callOff(r.plan)
	}
	if r.stop != nil {
		return errors.New("it was not stopping gracefully for a preemptor")
	}
	return nil
}

func (f *Follower) reserve(d Reserve) error {
	w := f.e.queue.byID[d.ID]
	if w == nil {
		return errNotPending
	}
	if w.promise.start = d.Start; !slices.Contains(f.promised, w) {
		f.promised = append(f.promised, w)
	}
	return nil
}

// dropPlans removes a gang's plans, and reports whether it had any.
func (f *Follower) dropPlans(owner gang.ID) (dropped bool) {
	for _, p := range slices.Clone(f.e.plans.all) {
		if p.owner == owner {
			f.e.plans.remove(p, f.e.queue.byID[owner])
			dropped = true
		}
	}
	return dropped
}

// updatePlans keeps the plans whose owners wait for them, or are still running at their old size.
func (f *Follower) updatePlans() {
	e := f.e
	for _, p := range slices.Clone(e.plans.all) {
		switch w := e.queue.byID[p.owner]; {
		case w != nil && w.wait.code == gang.CodeVictims:
			w.plan = p
		case w != nil || !p.resizes || e.runs.byID[p.owner] == nil:
			e.plans.remove(p, w)
		}
	}
}

// inferReservations finds the gangs that hold a reservation. A recording has each change of a
// reserved start, but not the loss of a reservation. One is lost once its start has passed, its
// gang waits for something other than GPUs, or too many gangs of its tier precede it.
func (f *Follower) inferReservations(decisions []Decision) {
	e := f.e
	f.promised = slices.DeleteFunc(f.promised, func(w *pending) bool {
		w.reservation = nil
		return !w.queued() || w.promise.start.Before(e.now)
	})
	o, renewed := newOrdering(e, e.runnable), make(map[gang.ID]bool)
	for _, d := range decisions {
		if d, is := d.(Reserve); is {
			renewed[d.ID] = true
		}
	}
	precedence := func(w *pending) int {
		k := w.tier.kept
		return 4*btoi(renewed[w.ID]) + 2*btoi(o.withinGuarantee(w, smallest(w.Spec))) + btoi(k.queued() && k.tenant == w.tenant && w.Seq <= k.Seq)
	}
	slices.SortFunc(f.promised, func(a, b *pending) int {
		return cmp.Or(cmp.Compare(precedence(b), precedence(a)), o.rankOf(a).compare(o.rankOf(b)))
	})
	held := make(map[*tier]int)
	for _, w := range f.promised {
		if renewed[w.ID] || held[w.tier] < e.cfg.Policy.reservations() && e.runnable(w) {
			w.reservation = &reservation.Reservation{Owner: w.ID}
			held[w.tier]++
		}
	}
}

// noteOvertaking lets a gang keep its position if a later gang of its tenant has backfilled past it.
func (f *Follower) noteOvertaking() {
	for _, r := range f.e.step.started {
		for _, w := range f.promised {
			if r.backfilled && w.reservation != nil {
				r.overtake(w)
			}
		}
	}
}

// Finish ends the follower, and returns an engine that describes the state as the earlier
// rules did. The engine is for queries only, and must not take events.
func (f *Follower) Finish() *Engine {
	e := f.e
	f.rules.finish()
	resizing := make(map[gang.ID]bool)
	for _, p := range e.plans.all {
		resizing[p.owner] = p.resizes
	}
	for _, w := range e.queue.byID { // a blocker is recorded only when the code changes
		if !e.Waits(w.wait.by) && !resizing[w.wait.by] {
			w.wait.by = ""
		}
		if w.reservation != nil { // the current rules must not explain what protects the runs on its GPUs
			w.reservation = &reservation.Reservation{Owner: w.ID}
		}
	}
	return e
}
