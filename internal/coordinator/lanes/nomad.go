package lanes

import (
	"slices"
	"sort"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	// placementTimeout limits how long a lane counts against the limit of Dispatch if Nomad neither places nor rejects it.
	placementTimeout = 30 * time.Second
	// PurgeBackoff is the delay before retrying a failed purge.
	PurgeBackoff = 10 * time.Second
	// variableGrace is how long a lane may wait for a Nomad variable after its client has reported the wait. Nomad
	// reports a denied read, a missing variable and a slow read in the same way.
	variableGrace = 10 * time.Second
)

type queuedLane struct {
	*Lane
	priority  int
	overrides *gang.Overrides
	probeBy   time.Time // when the lane stops waiting for the probe of its template
}

type submittedLane struct {
	*Lane
	deadline time.Time
}

// OpenWhenFree opens a lane once the other lanes that hold its GPUs, CPU or memory are gone from Nomad. It calls
// closeIdle for each of those lanes.
func (p *Pool) OpenWhenFree(l *Lane, closeIdle func(l *Lane, why string)) {
	await := func(other *Lane, why string) {
		if other != l && !slices.Contains(other.waiters, l) {
			other.waiters = append(other.waiters, l)
			l.blockerCount++
			closeIdle(other, why)
		}
	}
	for _, u := range l.rec.UUIDs {
		for _, other := range p.holders[u] {
			await(other, "GPUs are needed for another gang")
		}
	}
	for _, other := range p.overcommitted(l.rec.Node) {
		await(other, "CPU and memory are needed for another gang")
	}
	if l.blockerCount == 0 {
		p.requestOpen(l)
	}
}

// overcommitted returns the vacant lanes of a node that must close, because the engine has given their CPU and memory
// to gangs. It never returns a lane with loaded weights, and gives such lanes the remaining resources first. They
// close only if Nomad still cannot place the new lane.
func (p *Pool) overcommitted(node string) (excess []*Lane) {
	n := p.engine.Cluster().Node(node)
	if n == nil {
		return nil
	}
	left := n.Remaining(cluster.Free)
	for _, resets := range []bool{false, true} {
		for _, gpu := range n.GPUs {
			switch other := p.Holder(gpu.UUID); {
			case other == nil || other.rec.UUIDs[0] != gpu.UUID || other.ResetsBetweenGangs() != resets || other.rec.Gang != "" || other.rec.State != gang.LaneIdle:
			case !n.Free().Has(cluster.MaskOf(other.rec.GPUs)): // a gang that was placed in the same scheduling pass reuses or replaces this lane
			case resets && other.Connected() && !n.Accommodates(left, other.rec.Need):
				excess = append(excess, other)
			default:
				left = left.Minus(n.Cost(other.rec.Need))
			}
		}
	}
	return excess
}

// BlocksAnother reports whether a new lane waits for this one to leave Nomad.
func (l *Lane) BlocksAnother() bool { return len(l.waiters) > 0 }

// unblock opens the lanes that were waiting only for l to leave Nomad.
func (p *Pool) unblock(l *Lane) {
	for _, next := range l.waiters {
		next.blockerCount--
		if next.blockerCount == 0 && next.rec.State == gang.LaneOpening {
			p.requestOpen(next)
		}
	}
	l.waiters = nil
}

// requestOpen queues a lane at the priority of its gang.
func (p *Pool) requestOpen(l *Lane) {
	next := queuedLane{Lane: l, probeBy: p.step.Now().Add(probeWait)}
	if g := p.gangOf(l); g != nil {
		next.priority = p.engine.Tier(g.Tier()).Priority
		next.overrides = g.Spec().Overrides
	}
	at := sort.Search(len(p.queue), func(i int) bool { return p.queue[i].priority < next.priority })
	p.queue = slices.Insert(p.queue, at, next)
	l.queued = true
}

// Dispatch submits queued lanes to Nomad, so that at most limit lanes wait in Nomad's evaluation queue. A limit of 0
// is unlimited. Lanes wait here instead because Nomad's queue ignores tiers. Each placement lets the next lane
// through, so the rate adapts to Nomad's servers.
func (p *Pool) Dispatch(limit int) {
	p.inFlight = slices.DeleteFunc(p.inFlight, func(l submittedLane) bool {
		evaluated := l.stage >= Allocated || !l.blockedSince.IsZero()
		return evaluated || l.rec.State != gang.LaneOpening || p.step.Now().After(l.deadline)
	})
	var waiting []queuedLane
	for len(p.queue) > 0 && (limit == 0 || len(p.inFlight) < limit) {
		l := p.queue[0]
		p.queue = p.queue[1:]
		if p.awaitsProbe(l) {
			waiting = append(waiting, l)
			continue
		}
		l.queued = false
		p.step.Lanes.Wake(l.rec.ID)
		if l.rec.State == gang.LaneOpening {
			p.setSize(l.Lane)
			p.inFlight = append(p.inFlight, submittedLane{l.Lane, p.step.Now().Add(placementTimeout)})
			p.step.AddAction(msg.OpenLane{Lane: l.rec.ID, Template: l.rec.Template, TemplateVersion: l.rec.TemplateVersion,
				Node: l.rec.Node, UUIDs: l.rec.UUIDs, Job: l.rec.Job, Overrides: l.overrides, ExtraMiB: l.rec.ExtraMiB})
		}
	}
	p.queue = slices.Insert(p.queue, 0, waiting...)
}

// MarkOpened records that Nomad has registered the lane's jobs from a version of the template.
func (p *Pool) MarkOpened(l *Lane, version uint64) {
	p.editLazily(l).TemplateVersion = version // this is stored when the keeper is admitted
	p.advanceTo(l, Dispatched)
	l.openedAt = p.step.Now()
}

// MarkBlocked records that Nomad cannot place an opening lane. It reports whether this is the first such report.
func (p *Pool) MarkBlocked(l *Lane, in msg.LaneBlocked) bool {
	if l.rec.State != gang.LaneOpening || !l.blockedSince.IsZero() {
		return false
	}
	l.blockedSince = p.step.Now()
	l.blockedWhy = in.Reason
	l.mismatch = in.Mismatch
	return true
}

// ObserveJob applies the state of a lane's job.
func (p *Pool) ObserveJob(l *Lane, j msg.LaneJob) {
	if isNew := j.Allocation != l.placedAllocation && j.Allocation != l.rec.Allocation; isNew && !j.Ended && !j.Ending && l.purge != PurgeNone {
		p.PurgeAgain(l)
	}
	p.advanceTo(l, Dispatched)
	if j.Allocation == "" {
		return
	}
	l.placedAllocation = j.Allocation
	if j.Message != "" && l.startedAt.IsZero() { // the client has reported a task event
		l.startedAt = p.step.Now()
	}
	if j.MissingVariable != l.missingVariable {
		l.missingVariable = j.MissingVariable
		l.variableDeadline = p.step.Now().Add(variableGrace)
	}
	p.advanceTo(l, Allocated)
}

// MarkJobUnlisted records that Nomad does not list the job of a lane that may still run.
func (p *Pool) MarkJobUnlisted(l *Lane) {
	l.unlisted = true
	p.Retire(l)
}

// MarkAllocationEnded records that the lane's release need no longer wait for Nomad, usually because Nomad counts its
// GPUs as free.
func (p *Pool) MarkAllocationEnded(l *Lane) {
	l.terminal = true
	p.Retire(l)
}

// MarkPreempted records a preemption by Nomad. It reports whether this is the first such report.
func (p *Pool) MarkPreempted(l *Lane) (first bool) {
	first = !l.preempted
	l.preempted = true
	return first
}

// TakeVariableTimeout reports whether a lane has waited too long for its MissingVariable. It returns true at most
// once per variableGrace.
func (p *Pool) TakeVariableTimeout(l *Lane) bool {
	if l.missingVariable == "" || l.rec.State != gang.LaneOpening || l.rec.Allocation != "" || !p.step.Now().After(l.variableDeadline) {
		return false
	}
	l.variableDeadline = p.step.Now().Add(variableGrace)
	return true
}

// Purge removes a lane's jobs from Nomad, unless that is in progress or done.
func (p *Pool) Purge(l *Lane) {
	if l.purge == PurgeNone && p.delaysDrain(l) {
		l.purgeAt = p.step.Now()
		if !l.rec.DelaysDrain {
			p.edit(l).DelaysDrain = true
		}
		return
	}
	if l.purge == PurgeNone {
		l.purge = PurgeInFlight
		p.step.AddAction(msg.PurgeLane{Lane: l.rec.ID, Job: l.rec.Job})
	}
}

// HandlePurgeResult records the result of a purge, and schedules a retry if it failed.
func (p *Pool) HandlePurgeResult(l *Lane, err error) {
	l.purge = PurgeDone
	if err != nil {
		l.purge = PurgeNone
		l.purgeAt = p.step.Now().Add(PurgeBackoff)
		p.step.Log("failed to purge lane jobs; will retry", "lane", l.rec.ID, "job", l.rec.Job, "error", err)
	}
}

// PostponePurges sets the predicate that selects the closed lanes whose allocations must keep running.
func (p *Pool) PostponePurges(keepsAllocation func(*Lane) bool) { p.keepsAllocation = keepsAllocation }

func (p *Pool) delaysDrain(l *Lane) bool {
	return l.rec.State == gang.LaneClosed && !l.terminal && p.keepsAllocation != nil && p.keepsAllocation(l)
}

// DelaysDrain reports whether the lane's purge was postponed for its node's uploads.
func (l *Lane) DelaysDrain() bool { return l.rec.DelaysDrain }

// PurgeAgain removes jobs that appear after a purge. A deposed leader may have registered them. The event that shows
// them may also be stale, but a redundant purge is harmless.
func (p *Pool) PurgeAgain(l *Lane) {
	l.purge = PurgeNone
	p.Purge(l)
}

// RetryPurge repeats a failed purge when it is due.
func (p *Pool) RetryPurge(l *Lane) {
	if !l.purgeAt.IsZero() && p.step.Now().After(l.purgeAt) {
		l.purgeAt = time.Time{}
		p.Purge(l)
	}
}

// WaitsForNomad reports whether Nomad has failed to place the lane so far.
func (l *Lane) WaitsForNomad() bool {
	return !l.blockedSince.IsZero() && l.stage < Allocated
}
