package scheduler

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preload"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// RestoreEarlier is Restore for a snapshot taken under an earlier revision of the scheduling rules. The engine
// decides under the current rules.
func RestoreEarlier(c Config, s Snapshot) (*Engine, error) {
	s.Waiting = slices.Clone(s.Waiting)
	for i := range s.Waiting {
		if g := &s.Waiting[i].Gang; g.Submitted.IsZero() {
			g.Submitted = s.Now
		}
	}
	e, err := Restore(c, s)
	if err == nil {
		// Shape keys differ between revisions. Recompute them, so that restored gangs share shapes with later arrivals.
		e.reshapeQueue()
	}
	return e, err
}

// Follower reconstructs the state of an engine that ran under an earlier revision of the scheduling rules. It applies
// the recorded events and the recorded decisions, and decides nothing itself.
//
// The sets of running, pending and stopping gangs are exact. Derived state, such as estimates, protection and queue
// positions, follows the current rules.
type Follower struct {
	e *Engine
	// reserved lists the gangs whose last recorded reservation may still be valid.
	reserved []*state.Pending
}

// NewFollower starts from a snapshot that was taken under an earlier revision of the rules.
func NewFollower(c Config, s Snapshot) (*Follower, error) {
	e, err := Restore(c, s)
	if err != nil {
		return nil, err
	}
	promised := e.state.Queue.Where(func(pending *state.Pending) bool { return !pending.Promise.Start.IsZero() })
	return &Follower{e: e, reserved: promised}, nil
}

// Ingest applies a recorded event, like Engine.Ingest.
func (f *Follower) Ingest(event Event, now time.Time) error {
	return f.e.Ingest(event, now)
}

// ApplyDecisions applies recorded decisions in place of Engine.Decide. An error describes a decision that contradicts
// the state, and leaves the follower unusable.
func (f *Follower) ApplyDecisions(decisions []Decision) error {
	e := f.e
	e.state.ResolveShapes()
	e.state.Cluster.RefreshTight()
	e.state.ExtendOverruns()
	e.state.Calendar.Reset(e.state.Now)
	for _, d := range decisions {
		if err := f.applyDecision(d); err != nil {
			return err
		}
	}
	f.updatePlans()
	admit.UpdateQuotaHolds(e.state)
	f.inferReservations(decisions)
	f.recordOvertaking()
	e.state.Cache.Invalidate(state.UntilEvent)
	order.UpdateHeads(e.state)
	e.waits.ClearStaleWaits()
	e.finish()
	return nil
}

func (f *Follower) applyDecision(d Decision) error {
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
			pending := f.e.state.Queue.ByID[id]
			if pending == nil {
				return decisionError("set the wait code of", id, errNotPending)
			}
			pending.Wait.Obstacle = state.Obstacle{Code: d.Code, By: d.For}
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
	e := f.e
	pending := f.e.state.Queue.ByID[d.ID]
	if pending == nil {
		return errNotPending
	}
	if err := f.checkStart(pending, d); err != nil {
		return err
	}
	planned := f.dropPlans(pending.ID)
	gpu := e.state.Cluster.Node(d.Placement[0].Node).Model
	r := e.start(pending, &placement.Result{Members: d.Placement, Size: sizeOf(pending.Sizes, d.Placement), GPU: gpu}, state.ByShare, state.Loan{})
	r.Backfilled = !planned
	f.setParkedModels(r, d.Rankings)
	return nil
}

// setParkedModels updates the parked models of each lane whose model a start has switched. rankings is the recorded
// Start.Rankings.
func (f *Follower) setParkedModels(r *state.Run, rankings [][]string) {
	for i, ranking := range rankings[:min(len(rankings), len(r.Seats))] {
		s := r.Seats[i]
		if l := s.Node.Lane(s.GPUs); l != nil && l.RAM != nil && len(ranking) > 0 {
			ram := *l.RAM
			ram.Parked = ranking[:min(len(ranking), len(ram.Parked))]
			s.Node.SetRAM(s.GPUs, &ram)
		}
	}
}

// checkStart ensures that a start is the gang's next attempt, on GPUs that exist and are free.
func (f *Follower) checkStart(pending *state.Pending, d Start) error {
	if d.Attempt != pending.Attempt {
		return fmt.Errorf("its next attempt is %d, not %d", pending.Attempt, d.Attempt)
	}
	if d.GPUs != d.Placement.GPUs() {
		return fmt.Errorf("its placement has %d GPUs, not %d", d.Placement.GPUs(), d.GPUs)
	}
	all := Adopt{Gang: pending.Gang, Placement: d.Placement}
	for i, m := range d.Placement {
		n := f.e.state.Cluster.Node(m.Node)
		if n == nil || len(m.GPUs) == 0 || slices.Max(m.GPUs) >= len(n.GPUs) {
			return fmt.Errorf("the cluster has no GPUs %v on node %s", m.GPUs, m.Node)
		}
		all.Held = append(all.Held, i)
	}
	_, err := all.holdings(f.e.state.Runs)
	return err
}

// findRun returns an attempt that holds GPUs, or nil. The attempt need not be the gang's newest.
func (f *Follower) findRun(id gang.ID, attempt int) *state.Run {
	runs := f.e.state.Runs
	if r := runs.ByID[id]; r != nil && r.Attempt == attempt {
		return r
	}
	if at := slices.IndexFunc(runs.ByEnd, func(r *state.Run) bool { return r.ID == id && r.Attempt == attempt }); at >= 0 {
		return runs.ByEnd[at]
	}
	return nil
}

// stop applies a recorded stop and recreates the plans that it belongs to. The plans have no GPUs, because recordings
// omit them.
func (f *Follower) stop(d Stop) error {
	e := f.e
	r := f.findRun(d.ID, d.Attempt)
	if r == nil {
		return errNotRunning
	}
	resize := &state.Plan{Owner: r.ID, Resizes: true, Target: &placement.Result{}, Tenant: r.Tenant, AddedGPUs: max(0, d.To-r.Size.GPUs())}
	if d.For != "" && !d.Trial {
		pending := e.state.Queue.ByID[d.For]
		if pending == nil {
			return fmt.Errorf("its preemptor %s is not pending", d.For)
		}
		if pending.Plan == nil || pending.Plan.Resizes || !pending.Plan.GraceEnd.Equal(d.By) {
			f.dropPlans(pending.ID)
			pending.Plan = &state.Plan{Owner: pending.ID, Target: &placement.Result{}, GraceEnd: d.By, Tenant: pending.Tenant, AddedGPUs: pending.Spec.GPUs}
			e.state.Plans.Add(pending.Plan)
		}
		pending.Plan.Victims = append(pending.Plan.Victims, r)
		r.Plan = pending.Plan
		resize.GraceEnd = d.By
	}
	if d.Cause == Resized || d.Cause == Moved {
		e.state.Plans.Add(resize)
	}
	e.state.Stop(r, d)
	return nil
}

func (f *Follower) preload(d Preload) error {
	n := f.e.state.Cluster.Node(d.Place.Node)
	gpus := cluster.MaskOf(d.Place.GPUs)
	if n == nil || n.Lane(gpus) == nil || !n.Lane(gpus).CanSwitchTo(d.Model, gpus) {
		return fmt.Errorf("cannot preload model %s: node %s has no lane for it on GPUs %v", gang.ModelOfLaneKey(d.Model), d.Place.Node, d.Place.GPUs)
	}
	(&preload.PreloadRound{Preloader: f.e.preloader}).EmitPreload(n, n.Lane(gpus), d.Model, d.Evict)
	return nil
}

// callOff applies a recorded CallOff. It does nothing if the event itself, such as a Withdraw, already cancelled the plan.
func (f *Follower) callOff(d CallOff) error {
	r := f.findRun(d.ID, d.Attempt)
	if r == nil {
		return errNotRunning
	}
	if r.Plan != nil {
		f.e.callOff(r.Plan)
	}
	if r.Stop != nil {
		return errors.New("it was not stopping gracefully for a preemptor")
	}
	return nil
}

func (f *Follower) reserve(d Reserve) error {
	pending := f.e.state.Queue.ByID[d.ID]
	if pending == nil {
		return errNotPending
	}
	pending.Promise.Start = d.Start
	if !slices.Contains(f.reserved, pending) {
		f.reserved = append(f.reserved, pending)
	}
	return nil
}

// dropPlans removes a gang's plans, and reports whether it had any.
func (f *Follower) dropPlans(owner gang.ID) (dropped bool) {
	for _, p := range slices.Clone(f.e.state.Plans.All) {
		if p.Owner == owner {
			f.e.state.Plans.Remove(p, f.e.state.Queue.ByID[owner])
			dropped = true
		}
	}
	return dropped
}

// updatePlans drops every plan except those whose owner is waiting for victims or is still running at its old size.
func (f *Follower) updatePlans() {
	e := f.e
	for _, p := range slices.Clone(e.state.Plans.All) {
		switch pending := e.state.Queue.ByID[p.Owner]; {
		case pending != nil && pending.Wait.Code == client.WaitVictims:
			pending.Plan = p
		case pending != nil || !p.Resizes || e.state.Runs.ByID[p.Owner] == nil:
			e.state.Plans.Remove(p, pending)
		}
	}
}

// inferReservations determines which gangs hold a reservation. A recording has every change of a reserved start, but
// does not say when a gang loses its reservation. A reservation therefore counts as lost in three cases:
//   - Its start has passed.
//   - Its gang waits for something other than GPUs.
//   - Too many gangs of the same tier precede its gang.
func (f *Follower) inferReservations(decisions []Decision) {
	e := f.e
	f.reserved = slices.DeleteFunc(f.reserved, func(pending *state.Pending) bool {
		pending.Reservation = nil
		return !pending.Queued() || pending.Promise.Start.Before(e.state.Now)
	})
	o := order.NewRunnableOrdering(e.state)
	renewed := make(map[gang.ID]bool)
	for _, d := range decisions {
		if d, ok := d.(Reserve); ok {
			renewed[d.ID] = true
		}
	}
	precedence := func(pending *state.Pending) int {
		k := pending.Tier.StickyHead
		return 4*btoi(renewed[pending.ID]) + 2*btoi(o.WithinGuarantee(pending, contract.FewestGPUs(pending.Spec))) + btoi(k.Queued() && k.Tenant == pending.Tenant && pending.Seq <= k.Seq)
	}
	slices.SortFunc(f.reserved, func(a, b *state.Pending) int {
		return cmp.Or(cmp.Compare(precedence(b), precedence(a)), o.SortKeyOf(a).Compare(o.SortKeyOf(b)))
	})
	held := make(map[*state.Tier]int)
	for _, pending := range f.reserved {
		if renewed[pending.ID] || held[pending.Tier] < e.state.Config.Policy.Reservations() && admit.Runnable(e.state, pending) {
			pending.Reservation = &reservation.Reservation{Owner: pending.ID}
			held[pending.Tier]++
		}
	}
}

// recordOvertaking lets a gang keep its position if a later gang of its tenant has backfilled past it.
func (f *Follower) recordOvertaking() {
	for _, r := range f.e.state.Step.Started {
		for _, pending := range f.reserved {
			if r.Backfilled && pending.Reservation != nil {
				r.RecordOvertaking(pending)
			}
		}
	}
}

// Finish ends the replay and returns the follower's engine. The engine is for queries only, and must not be given events.
func (f *Follower) Finish() *Engine {
	e := f.e
	resizing := make(map[gang.ID]bool)
	for _, p := range e.state.Plans.All {
		resizing[p.Owner] = p.Resizes
	}
	// A recording names the blocking gang only when the wait code changes, so the name may be stale.
	for _, pending := range e.state.Queue.ByID {
		if !e.IsPending(pending.Wait.By) && !resizing[pending.Wait.By] {
			pending.Wait.By = ""
		}
		// Drop the reserved GPUs, so that the explainer does not judge the runs on them by the current rules.
		if pending.Reservation != nil {
			pending.Reservation = &reservation.Reservation{Owner: pending.ID}
		}
	}
	return e
}
