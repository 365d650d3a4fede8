package lanes

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// UnknownAllocation replaces the allocation of a damaged record. It matches no keeper.
const UnknownAllocation = "unknown"

// Restore adds a stored lane after a failover.
func (p *Pool) Restore(rec gang.Lane) {
	l := &Lane{rec: rec, inherited: true, conn: keeperConn{state: connAwaited, since: p.step.Now()}}
	if g := p.gangs.Occupant(rec.Gang); g != nil && rec.LostAfterMillis == 0 { // a rebuilt record has no value
		p.editLazily(l).LostAfterMillis = p.LostAfter(g).Milliseconds()
	}
	if rec.WritesVolume {
		p.startLease(l, deposedWithin)
	} else {
		p.startLease(l, 0)
	}
	if rec.Gang != "" && rec.Allocation != "" {
		l.order = OrderRun // orders are not stored, so assume that the order to run was sent
	}
	p.add(l)
	if rec.Allocation != "" {
		p.advanceTo(l, Admitted) // the original time is not stored
		l.openedAt = time.Time{} // every job list of this term is newer than the lane
	}
	switch rec.State {
	case gang.LaneClosed:
		p.freeGPUs(l)
		p.Purge(l)
		return
	case gang.LaneLost:
		p.Purge(l)
	}
	if p.engine.Cluster().Node(rec.Node) == nil {
		p.engine.AddPlaceholder(rec.Node)
	}
	p.holdGPUs(l)
}

// RestoreLedger reports each tenant's past usage to the engine, including that of uncharged lanes.
func (p *Pool) RestoreLedger() {
	halfLife := p.engine.Rules().HalfLife
	pastUsage := p.ledger.Decayed(p.step.Now())
	for _, l := range p.All() {
		if l.rec.Uncharged() {
			pastUsage[l.rec.Tenant] += gang.Decayed(len(l.rec.GPUs), time.UnixMilli(l.rec.Held), p.step.Now(), halfLife)
		}
	}
	var all scheduler.Together
	for _, tenant := range step.SortedKeys(pastUsage) {
		all = append(all, scheduler.Past{Tenant: tenant, GPUs: pastUsage[tenant]})
	}
	p.engine.Report(all, "restore the ledger")
}

// Occupy marks a restored lane's GPUs as used in the engine, whatever its state.
func (p *Pool) Occupy(l *Lane) {
	occupy := scheduler.Occupy{Seat: l.seat(), Place: l.placement()}
	if g := p.gangs.Occupant(l.rec.Gang); g != nil {
		occupy.Need = g.Spec().MemberNeed
	}
	if err := p.engine.Send(occupy); err != nil {
		p.step.ReportInternalError("restore lane %s: %w", l.rec.ID, err)
		p.freeGPUs(l)
	}
}

// Rejoin returns the lane of a restored gang's member. If that lane is gone or now belongs to another gang, it
// returns a closed placeholder and false.
func (p *Pool) Rejoin(run msg.Run, member int, m gang.Member, running bool) (l *Lane, stored bool) {
	l = p.Get(m.Lane)
	stored = l != nil && l.Run() == run
	if !stored {
		l = &Lane{holdings: recordDeleted, purge: PurgeDone, rec: gang.Lane{
			Version: gang.SchemaVersion, ID: m.Lane, State: gang.LaneClosed, Node: m.Node, GPUs: m.GPUs,
			Gang: run.Gang, Attempt: run.Attempt, Member: member,
		}}
	}
	switch s := l.rec.State; {
	case running && s == gang.LaneBusy:
		p.advanceTo(l, RunAccepted)
	case running && (s == gang.LaneClosed || s == gang.LaneLost):
		p.advanceTo(l, Done) // the member must have succeeded, because otherwise its loss would have stopped the gang
	}
	return l, stored
}

// RestoreWarmth reports the model of a restored lane to the engine, if the lane is idle or has an active gang. It
// reports whether the lane is idle and stays open for the next gang.
func (p *Pool) RestoreWarmth(l *Lane, active bool) (idle bool) {
	idle = l.rec.Gang == "" && l.rec.State == gang.LaneIdle && p.cfg.LaneIdle > 0
	if idle {
		l.stage = Ready
		l.idleUntil = p.step.Now().Add(p.cfg.LaneIdle)
	}
	if idle || active && !l.Freed() && l.rec.ReuseScope() != gang.ReuseNever {
		p.reportWarm(l, l.rec.LaneKey())
	}
	return idle
}
