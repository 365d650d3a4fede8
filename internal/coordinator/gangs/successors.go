package gangs

import (
	"cmp"
	"math"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

// predecessor is a cancelled or ended gang with unfenced lanes. gangd cannot know which files a program uses,
// so it holds all gangs that have never run and may share its storage.
type predecessor struct {
	*Gang
	// since exempts the gangs that were accepted earlier, so that an ordinary cancel does not stall the queue. It is 0 after the end.
	since int64
}

// EndedUnfenced reports whether a gang has ended with unfenced lanes.
func (g *Gang) EndedUnfenced() bool { return len(g.rec.Unfenced) > 0 && g.rec.State.Terminal() }

// BlocksSuccessors reports whether a predecessor may need a forced release: it has ended, or its cancel waits for a silent lane.
func (g *Gang) BlocksSuccessors() bool {
	return g.EndedUnfenced() || g.rec.Target == gang.Cancelled && slices.ContainsFunc(g.rec.Unfenced, g.Unreachable)
}

// Unreachable reports whether one of the gang's unfenced lanes has no keeper that could still confirm a flush.
func (g *Gang) Unreachable(u gang.UnfencedLane) bool {
	return !slices.ContainsFunc(g.lanes, func(l *lanes.Lane) bool { return l.ID() == u.Lane && l.Connected() && !l.Abandoned() })
}

// CancelUnfenced makes a stopping gang with unfenced lanes end as cancelled, because a failure would wait for them.
func (q *Queue) CancelUnfenced(g *Gang) {
	if len(g.rec.Unfenced) > 0 && g.rec.Target == gang.Failed {
		q.gangs.edit(g).Target = gang.Cancelled
		q.gangs.RequestStop(g, gang.StopOptions{Action: gang.StopCancel}) // retains its checkpoints, as the failure would
	}
	q.trackPredecessor(g)
}

// UnfencedPredecessor returns the gang that g must wait for, because its late writes could overwrite the files of g, or nil.
func (q *Queue) UnfencedPredecessor(g *Gang) *Gang {
	if len(q.predecessors) == 0 {
		return nil
	}
	return q.PlannedPredecessor(g, q.templates.Storage(g.Template()))
}

// PlannedPredecessor is UnfencedPredecessor for a gang whose template may not be in use yet.
func (q *Queue) PlannedPredecessor(g *Gang, storage msg.TemplateStorage) *Gang {
	if q.engine.Tier(g.Tier()).RestartUnfenced {
		return nil
	}
	return q.predecessorOf(g, storage)
}

// WritesRemotely records that a gang's lanes have network storage, which its template may not show.
func (q *Queue) WritesRemotely(g *Gang) { g.writesRemotely = true }

// StartsUnfenced reports whether a writer starts although a predecessor has ended unfenced, as its tier may allow.
func (q *Queue) StartsUnfenced(g *Gang) bool {
	p := q.predecessorOf(g, msg.TemplateStorage{})
	return p != nil && p.EndedUnfenced()
}

func (q *Queue) predecessorOf(g *Gang, storage msg.TemplateStorage) *Gang {
	if g.rec.RunMillis > 0 || !policy.Governs(g.spec) {
		return nil
	}
	isolated := !g.writesRemotely && storage.Isolates(g.spec)
	var first predecessor
	for tenant, all := range q.predecessors {
		p := all[0]
		if g.rec.Accepted < p.since || !q.policy.ShareStorage(tenant, g.rec.Tenant) || isolated && tenant != g.rec.Tenant {
			continue
		}
		if first.Gang == nil || p.since < first.since || p.since == first.since && p.rec.ID < first.rec.ID {
			first = p
		}
	}
	return first.Gang
}

// SuccessorWait says why a gang waits whose UnfencedPredecessor is g. It does not identify another tenant's gang.
func (g *Gang) SuccessorWait(successor *Gang) string {
	u := g.rec.Unfenced[max(0, slices.IndexFunc(g.rec.Unfenced, g.Unreachable))]
	name, remedy := "gang "+string(g.rec.ID), u.Remedy(g.rec.ID)
	if successor.rec.Tenant != g.rec.Tenant {
		name, remedy = "another tenant's cancelled gang", "ask an operator to run `gangd doctor`"
	}
	if !g.BlocksSuccessors() {
		return "held until " + name + " has stopped and flushed its writes to shared storage"
	}
	return u.Problem(name) + "; " + remedy
}

// ReviewSuccessors applies a change of the tiers or tenants to the gangs that predecessors may hold.
func (q *Queue) ReviewSuccessors() {
	if len(q.predecessors) > 0 {
		q.reportHolds(func(*Gang) bool { return true })
	}
}

// FollowStorage applies the changes of the templates' storage to those gangs.
func (q *Queue) FollowStorage() {
	if changed := q.templates.TakeStorageChanges(); len(changed) > 0 && len(q.predecessors) > 0 {
		q.reportHolds(func(g *Gang) bool { return slices.Contains(changed, g.Template()) })
	}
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
		q.reportHolds(func(g *Gang) bool {
			return g.rec.Accepted >= min(before, after) && q.policy.ShareStorage(tenant, g.rec.Tenant)
		})
	}
}

func (q *Queue) reportHolds(changed func(*Gang) bool) {
	for _, g := range q.gangs.All() {
		if g.inEngine && g.rec.RunMillis == 0 && changed(g) {
			// Unknown: the decisions that are being applied start it.
			q.engine.ReportIfKnown(scheduler.Hold{ID: g.rec.ID, Held: q.demand.Held(g)}, "hold or release a successor")
			q.step.Notify(g.rec.ID)
		}
	}
}
