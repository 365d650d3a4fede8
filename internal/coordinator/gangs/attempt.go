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
	lanes    []*lanes.Lane // indexed by member
	readyBy  time.Time     // the deadline by which all members must be ready
	runBegan time.Time
	resumed  *gang.Saved // the checkpoint that the attempt starts from, or nil
	progress client.Progress

	stepsByRank map[int]int   // the number of completed steps, keyed by rank
	rankPerGPU  bool          // reports have shown that there is one rank per GPU, rather than one per member
	fastestStep int           // the highest step that any rank has reported
	steppedAt   time.Time     // when fastestStep was reported
	stepTime    time.Duration // a moving average of the duration of a step
	meter       paceMeter     // measures the mean step time, to predict the attempt's end
	ordinary    bool          // the program has protocol "none" and reports no steps, so each ordered save counts as a step

	watch     *rankhealth.Watch // the hang and straggler detector; nil until it is needed
	gpuWatch  *telemetry.Watch  // the GPU telemetry; nil until it is needed
	lastLines map[int]string    // each member's latest output, for an ordinary program with a step_timeout

	independentFiles map[int][]gang.FileFingerprint // by member, for those that have succeeded without meeting another

	cause            causeState
	failure          failure.Kind // empty unless the attempt has failed
	failedMembers    []int        // the members whose ordinary program has failed without being stopped
	signalledMembers []int        // the members whose program has exited in response to a checkpoint signal
	badModel         bool         // a model switch failed because of the model, not the lane
	refusedNodes     []string     // the nodes that the gang refused at launch; it runs on one only if no other node could run it
	blamedNodes      []string     // the nodes on which the attempt failed
	wrongFrom        int          // the first step with wrong results
	teardown         teardown

	memberZeroDone bool         // member 0's ranks have succeeded
	storing        map[int]bool // the members whose ranks have succeeded, and that upload their results

	storeOutage bool // a member has had to wait for the blob store
	publication Publication
}

// resumeFromNewest sets the next attempt to start from the newest checkpoint, and resets the reported progress to match.
func (g *Gang) resumeFromNewest() {
	g.progress = client.Progress{}
	g.resumed = g.rec.NewestCheckpoint()
	if g.resumed != nil {
		g.progress.Step = g.resumed.Step
		g.progress.Steps = g.resumed.Steps
	}
}

// endedAt returns now in Unix milliseconds. It never returns a time before the attempt started, which could otherwise
// happen if a new leader's clock is behind.
func (g *Gang) endedAt(now time.Time) int64 {
	return max(gang.Millis(now), g.rec.Accepted, g.rec.Times.Decided, g.rec.Times.Started)
}

// Work returns the interval in which an attempt advances the gang, or false if that is no longer known.
func (g *Gang) Work(attempt int) (gang.Work, bool) { return g.rec.Work(attempt) }

// Working reports whether a lane's GPUs advance the gang now. Otherwise the lane is loading, restoring or stopping.
func (g *Gang) Working(l *lanes.Lane) bool {
	work, _ := g.Work(l.Attempt())
	return work.Ongoing()
}

// Losses returns the work of the ended attempt that no checkpoint has.
func (g *Gang) Losses() []gang.Loss { return g.rec.Losses() }

// Launch begins the attempt that the engine decided on, and reports whether the transition is valid.
// laneFor supplies the lane of each member.
func (q *Queue) Launch(g *Gang, start scheduler.Start, fence gang.Fence, laneFor func(member int, m gang.Member) *lanes.Lane) bool {
	q.setInEngine(g, false)
	if !q.gangs.move(g, gang.Launching) {
		return false
	}
	r := q.gangs.edit(g)
	r.Attempt = start.Attempt
	r.Fence = fence
	r.Members = slices.Clone(start.Placement)
	r.Guaranteed = start.Owed
	r.Times = gang.Times{Queued: r.Times.Queued, Decided: gang.Millis(q.step.Now())}
	r.StopError = ""
	r.HasCheckpointData = r.HasCheckpointData || g.spec.Checkpoint != nil
	q.gangs.BackOff(g, time.Time{})
	g.attempt = attempt{stepsByRank: make(map[int]int), lanes: make([]*lanes.Lane, len(start.Placement))}
	g.refusedNodes, _ = r.NodePreferences()
	g.resumeFromNewest()
	for i, m := range start.Placement {
		g.lanes[i] = laneFor(i, m)
		q.gangs.edit(g).Members[i].Lane = g.lanes[i].ID()
	}
	return true
}

// Rejoin links a restored gang to its lanes. It reports whether all of those lanes still had their records.
func (t *Table) Rejoin(g *Gang, laneFor func(run msg.Run, member int, m gang.Member, running bool) (*lanes.Lane, bool)) bool {
	t.step.Gangs.Wake(g.rec.ID)
	allStored := true
	for i, m := range g.rec.Members {
		l, stored := laneFor(g.Run(), i, m, g.rec.State == gang.Running)
		g.lanes = append(g.lanes, l)
		allStored = allStored && stored
	}
	return allStored
}

// RecordLaneStage implements lanes.Gangs. A gang reaches a stage when its last lane does.
func (t *Table) RecordLaneStage(run msg.Run, stage lanes.Stage) {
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

// RestartBarrierTimeout restarts the timeout of the start barrier, at which the members wait until all of them are ready.
func (t *Table) RestartBarrierTimeout(g *Gang, timeout time.Duration) {
	g.readyBy = t.step.Now().Add(timeout)
}

// ExtendBarrier keeps the start barrier from timing out before the given time.
func (t *Table) ExtendBarrier(g *Gang, until time.Time) { step.Postpone(&g.readyBy, until) }

// MarkMembersReady records when all members had first reached the start barrier.
func (t *Table) MarkMembersReady(g *Gang) {
	t.editLazily(g).Times.Ready = cmp.Or(g.rec.Times.Ready, gang.Millis(t.step.Now()))
}

// Start moves a gang to the running state, and reports whether the transition is valid.
func (t *Table) Start(g *Gang) bool {
	if !t.move(g, gang.Running) {
		return false
	}
	times := &t.edit(g).Times
	times.Started = gang.Millis(t.step.Now())
	times.Restoring = g.resumed != nil && !g.ordinary && g.fastestStep == 0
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

// eraseStop erases the recorded reasons for a stop, because the program had already exited when the stop was ordered.
func (t *Table) eraseStop(g *Gang) {
	if g.rec.EndedAttempt() == nil {
		return
	}
	r := t.edit(g)
	r.Attempts = slices.Clone(r.Attempts) // copy first, because statuses share the slice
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
	a.Queued = g.rec.Times.Queued
	a.WrongFrom = g.wrongFrom
	a.Failure = string(g.failure)
	a.Party = g.failure.Verdict().Party
	if savedUntil := g.rec.EndedAttempt(); savedUntil != nil {
		a.WrongFrom = max(a.WrongFrom, savedUntil.WrongFrom)
		a.Ended = savedUntil.Ended
		a.Cause = savedUntil.Cause
		a.For = savedUntil.For
		a.Mode = savedUntil.Mode
		a.Noticed = savedUntil.Noticed
	}
	a.Restored = g.rec.Times.Restored
	if g.rec.Times.Restoring {
		a.Restored = a.Ended
	}
	savedUntil := a.Decided
	if s := g.rec.NewestCheckpoint(); s != nil {
		a.SavedStep = s.Step
		a.SavedOf = s.Steps
		if s.Attempt == g.rec.Attempt {
			savedUntil = s.At
		}
	}
	if why != "" {
		a.LostGPUMillis = int64(g.rec.Members.GPUs()) * max(0, a.Ended-savedUntil)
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
