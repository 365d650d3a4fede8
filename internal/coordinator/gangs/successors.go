package gangs

import (
	"cmp"
	"math"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

// predecessor is a cancelled or ended gang with unfenced lanes. gangd cannot know which files a program uses,
// so it holds the tenant's gangs that have never run.
type predecessor struct {
	*Gang
	// since exempts the gangs that were accepted earlier, so that an ordinary cancel does not stall the queue. It is 0 after the end.
	since int64
}

// EndedUnfenced reports whether a gang has ended with unfenced lanes.
func (g *Gang) EndedUnfenced() bool { return len(g.rec.Unfenced) > 0 && g.rec.State.Terminal() }

// CancelUnfenced makes a stopping gang with unfenced lanes end as cancelled, because a failure would wait for them.
func (q *Queue) CancelUnfenced(g *Gang) {
	if len(g.rec.Unfenced) > 0 && g.rec.Target == gang.Failed {
		q.gangs.edit(g).Target = gang.Cancelled
		q.gangs.RequestStop(g, gang.StopOptions{Action: gang.StopCancel}) // retains its checkpoints, as the failure would
	}
	q.trackPredecessor(g)
}

// UnfencedPredecessor returns a gang whose late writes could overwrite the files of g, or nil.
func (q *Queue) UnfencedPredecessor(g *Gang) *Gang {
	if g.rec.Accepted < q.heldSince(g.rec.Tenant) || g.rec.RunMillis > 0 || !policy.Governs(g.spec) || q.engine.Tier(g.Tier()).RestartUnfenced {
		return nil
	}
	return q.predecessors[g.rec.Tenant][0].Gang
}

// ForeignWritesWarning replaces a hold across tenants, with which one dead node would stop the cluster.
const ForeignWritesWarning = "it started before a cancelled gang of another tenant was flushed: " +
	"if both use the same files on shared storage, that gang's writes can overwrite newer data"

// HasForeignPredecessor reports whether g starts for the first time after another tenant's gang has ended unfenced.
func (q *Queue) HasForeignPredecessor(g *Gang) bool {
	for tenant := range q.predecessors {
		if tenant != g.rec.Tenant && q.heldSince(tenant) == 0 {
			return g.rec.RunMillis == 0 && policy.Governs(g.spec)
		}
	}
	return false
}

// SuccessorWait says why gangs wait whose UnfencedPredecessor is g.
func (g *Gang) SuccessorWait() string {
	name, u := "gang "+string(g.rec.ID), g.rec.Unfenced[0]
	if !g.EndedUnfenced() {
		return "held until " + name + " has stopped and flushed its writes to shared storage"
	}
	return u.Problem(name) + "; " + u.Remedy(g.rec.ID)
}

// ReviewSuccessors applies a change of the tiers to the gangs that predecessors may hold.
func (q *Queue) ReviewSuccessors() {
	q.reportHolds(func(g *Gang) bool { return q.predecessors[g.rec.Tenant] != nil })
}

func (q *Queue) heldSince(tenant string) int64 {
	if all := q.predecessors[tenant]; len(all) > 0 {
		return all[0].since
	}
	return math.MaxInt64
}

func (q *Queue) trackPredecessor(g *Gang) {
	tenant := g.rec.Tenant
	before := q.heldSince(tenant)
	for _, p := range q.predecessors[tenant] {
		if p.Gang == g && p.since != 0 && g.EndedUnfenced() {
			q.warnOtherTenants(p)
		}
	}
	all := slices.DeleteFunc(q.predecessors[tenant], func(p predecessor) bool { return p.Gang == g })
	if g.EndedUnfenced() {
		all = append(all, predecessor{g, 0})
	} else if len(g.rec.Unfenced) > 0 && g.rec.Target == gang.Cancelled {
		all = append(all, predecessor{g, cmp.Or(g.rec.PendingStop.Since, g.rec.Times.Ended, g.rec.Times.Decided)})
	}
	slices.SortStableFunc(all, func(a, b predecessor) int { return cmp.Compare(a.since, b.since) })
	if q.predecessors[tenant] = all; len(all) == 0 {
		delete(q.predecessors, tenant)
	}
	if after := q.heldSince(tenant); after != before {
		q.reportHolds(func(g *Gang) bool { return g.rec.Accepted >= min(before, after) && g.rec.Tenant == tenant })
	}
}

func (q *Queue) reportHolds(changed func(*Gang) bool) {
	for _, g := range q.gangs.All() {
		if g.inEngine && changed(g) {
			// Unknown: the decisions that are being applied start it.
			q.engine.ReportIfKnown(scheduler.Hold{ID: g.rec.ID, Held: q.demand.Held(g)}, "hold or release a successor")
			q.step.Notify(g.rec.ID)
		}
	}
}

// warnOtherTenants warns the gangs that were submitted and started between a cancel and its unfenced end.
func (q *Queue) warnOtherTenants(p predecessor) {
	for _, g := range q.gangs.All() {
		if g.rec.Tenant == p.rec.Tenant || g.rec.Accepted < p.since || g.Attempt() == 0 || !policy.Governs(g.spec) {
			continue
		}
		if len(g.lanes) == 0 || slices.ContainsFunc(g.lanes, func(l *lanes.Lane) bool { return l.WritesRemotely(g.spec) }) {
			q.gangs.WarnOfOutput(g, ForeignWritesWarning)
		}
	}
}
