package gangs

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/telemetry"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// attempt is the in-memory state of a gang's current attempt. Launch resets it.
type attempt struct {
	lanes    []*lanes.Lane // by member
	readyBy  time.Time     // the deadline of the start barrier
	runBegan time.Time
	resumed  *gang.Saved // the checkpoint that it starts from, or nil
	progress client.Progress

	ranks       map[int]int   // completed steps, by rank
	rankPerGPU  bool          // reports show one rank per GPU, rather than one per member
	fastestStep int           // the highest step that any rank has reported
	steppedAt   time.Time     // when fastestStep was reported
	stepTime    time.Duration // a moving average
	meter       paceMeter     // the mean step time, for the expected end
	plain       bool          // its ranks report no steps, so each ordered save counts as one

	watch     *rankhealth.Watch // nil until it is needed
	gpus      *telemetry.Watch  // nil until it is needed
	lastLines map[int]string    // each member's latest output, for a plain program with a step_timeout

	cause            causeState
	failure          failure.Kind // empty unless the attempt has failed
	failedMembers    []int        // the members whose ordinary program has failed by itself
	signalledMembers []int        // the members whose program has exited in response to a checkpoint signal
	badModel         bool         // a switch failed because of the model, not the lane
	refusedNodes     []string     // the gang was placed on these only if no other node could run it
	blamed           []string     // the nodes on which it failed
	wrongFrom        int          // the first step with wrong results
	teardown         teardown

	memberZeroDone bool         // member 0's ranks have succeeded
	storing        map[int]bool // the members whose ranks have succeeded, and that upload their results

	storeOutage bool // a member has had to wait for the blob store
	publication Publication
}

// resume sets the next attempt to start from the newest checkpoint, and resets the reported progress to match.
func (g *Gang) resume() {
	g.progress = client.Progress{}
	g.resumed = g.rec.Newest()
	if g.resumed != nil {
		g.progress.Step = g.resumed.Step
		g.progress.Steps = g.resumed.Steps
	}
}

// endedAt returns now in Unix milliseconds, but never a time before the attempt started: a new leader's clock may be behind.
func (g *Gang) endedAt(now time.Time) int64 {
	return max(gang.Millis(now), g.rec.Accepted, g.rec.Times.Decided, g.rec.Times.Started)
}

// Restoring reports whether a resumed attempt has yet to report a step.
func (g *Gang) Restoring() bool { return g.resumed != nil && !g.plain && g.fastestStep == 0 }

// Launch begins the attempt that the engine decided on, and reports whether the transition is valid.
// laneFor supplies the lane of each member.
func (q *Queue) Launch(g *Gang, d scheduler.Start, fence gang.Fence, laneFor func(member int, m gang.Member) *lanes.Lane) bool {
	q.setInEngine(g, false)
	if !q.gangs.move(g, gang.Launching) {
		return false
	}
	r := q.gangs.edit(g)
	r.Attempt = d.Attempt
	r.Fence = fence
	r.Members = slices.Clone(d.Placement)
	r.Guaranteed = d.Owed
	r.Times = gang.Times{Queued: r.Times.Queued, Decided: gang.Millis(q.step.Now())}
	r.StopError = ""
	r.HasCheckpointData = r.HasCheckpointData || g.spec.Checkpoint != nil
	q.gangs.BackOff(g, time.Time{})
	g.attempt = attempt{ranks: make(map[int]int), lanes: make([]*lanes.Lane, len(d.Placement))}
	g.refusedNodes, _ = r.NodePreferences()
	g.resume()
	for i, m := range d.Placement {
		g.lanes[i] = laneFor(i, m)
		q.gangs.edit(g).Members[i].Lane = g.lanes[i].ID()
	}
	return true
}

// Rejoin links a restored gang to its lanes, and reports whether all of them were stored.
func (t *Table) Rejoin(g *Gang, laneFor func(run msg.Run, member int, m gang.Member, running bool) (*lanes.Lane, bool)) bool {
	t.step.Gangs.Wake(g.rec.ID)
	all := true
	for i, m := range g.rec.Members {
		l, stored := laneFor(g.Run(), i, m, g.rec.State == gang.Running)
		g.lanes = append(g.lanes, l)
		all = all && stored
	}
	return all
}

// LaneReached implements lanes.Gangs. A gang reaches a stage when its last lane does.
func (t *Table) LaneReached(run msg.Run, stage lanes.Stage) {
	switch g := t.OfRun(run); {
	case g == nil || g.rec.State != gang.Launching:
	case stage == lanes.Dispatched:
		t.editLazily(g).Times.Dispatched = gang.Millis(t.step.Now())
	case stage == lanes.Allocated:
		t.editLazily(g).Times.Allocated = gang.Millis(t.step.Now())
	case stage == lanes.Admitted:
		t.editLazily(g).Times.Admitted = gang.Millis(t.step.Now())
	}
}

// AwaitMembers restarts the timeout of the start barrier.
func (t *Table) AwaitMembers(g *Gang, timeout time.Duration) {
	g.readyBy = t.step.Now().Add(timeout)
}

// ExtendBarrier keeps the start barrier from timing out before the given time.
func (t *Table) ExtendBarrier(g *Gang, until time.Time) { step.Postpone(&g.readyBy, until) }

// MembersReady records when all members had first reached the start barrier.
func (t *Table) MembersReady(g *Gang) {
	t.editLazily(g).Times.Ready = cmp.Or(g.rec.Times.Ready, gang.Millis(t.step.Now()))
}

// Start moves a gang to the running state, and reports whether the transition is valid.
func (t *Table) Start(g *Gang) bool {
	if !t.move(g, gang.Running) {
		return false
	}
	t.edit(g).Times.Started = gang.Millis(t.step.Now())
	g.runBegan = t.step.Now()
	return true
}

// Finish ends a successful attempt, and reports whether the transition is valid.
func (t *Table) Finish(g *Gang) bool {
	spentRetry := g.SpentRetry()
	if !t.move(g, gang.Finishing) {
		return false
	}
	if spentRetry {
		t.edit(g).Failures--
	}
	t.countRun(g)
	t.eraseStop(g)
	t.RecordAttempt(g, "", nil)
	return true
}

// eraseStop erases the reasons for a stop that came after the program's own exit.
func (t *Table) eraseStop(g *Gang) {
	if g.rec.EndedAttempt() == nil {
		return
	}
	r := t.edit(g)
	r.Attempts = slices.Clone(r.Attempts) // statuses share the slice
	a := r.EndedAttempt()
	a.Cause = ""
	a.For = ""
	a.Mode = ""
	r.Why = ""
	r.StopError = ""
	g.failure = ""
	g.cause = causeKnown
	t.BackOff(g, time.Time{})
}

// countRun adds the time since the start to the gang's run time.
func (t *Table) countRun(g *Gang) {
	if !g.runBegan.IsZero() {
		t.edit(g).RunMillis += t.step.Now().Sub(g.runBegan).Milliseconds()
		t.edit(g).Times.Ended = g.endedAt(t.step.Now())
	}
	g.runBegan = time.Time{}
}

// RecordAttempt stores when and why the current attempt ended, and the allocations that have its logs. culprit is the
// lane that caused the end, or nil; it is listed first.
func (t *Table) RecordAttempt(g *Gang, why string, culprit *lanes.Lane) {
	a := gang.Attempt{N: g.rec.Attempt, Decided: g.rec.Times.Decided, Started: g.rec.Times.Started, Ended: g.endedAt(t.step.Now()), Why: why}
	a.WrongFrom = g.wrongFrom
	a.Failure = string(g.failure)
	a.Party = g.failure.Verdict().Party
	if kept := g.rec.EndedAttempt(); kept != nil {
		a.WrongFrom = max(a.WrongFrom, kept.WrongFrom)
		a.Ended = kept.Ended
		a.Cause = kept.Cause
		a.For = kept.For
		a.Mode = kept.Mode
		a.Noticed = kept.Noticed
	}
	kept := a.Decided
	if s := g.rec.Newest(); s != nil {
		a.SavedStep = s.Step
		a.SavedOf = s.Steps
		if s.Attempt == g.rec.Attempt {
			kept = s.At
		}
	}
	if why != "" {
		a.LostGPUMillis = int64(g.rec.Members.GPUs()) * max(0, a.Ended-kept)
	}
	if culprit != nil {
		a.Members = append(a.Members, t.attemptMember(culprit.Member(), culprit))
	}
	for i, l := range g.lanes {
		if l != culprit {
			a.Members = append(a.Members, t.attemptMember(i, l))
		}
	}
	t.edit(g).AddAttempt(a)
}

func (t *Table) attemptMember(member int, l *lanes.Lane) gang.AttemptMember {
	return gang.AttemptMember{Member: member, Node: l.Node(), NodeName: t.nodeName(l.Node()), Allocation: l.AnyAllocation()}
}
