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
	if g := p.gangs.Occupant(rec.Gang); g != nil && rec.LostAfterMillis == 0 { // as in a rebuilt record
		p.editLazily(l).LostAfterMillis = p.LostAfter(g).Milliseconds()
	}
	if rec.WritesVolume {
		p.startLease(l, deposedWithin)
	} else {
		p.startLease(l, 0)
	}
	if rec.Gang != "" && rec.Allocation != "" {
		l.order = OrderRun // orders are not stored, so assume that it was sent
	}
	p.add(l)
	if rec.Allocation != "" {
		p.reach(l, Admitted)     // the original time is not stored
		l.openedAt = time.Time{} // every job list of this term is newer
	}
	switch rec.State {
	case gang.LaneClosed:
		p.free(l)
		p.Purge(l)
		return
	case gang.LaneLost:
		p.Purge(l)
	}
	if p.engine.Cluster().Node(rec.Node) == nil {
		p.engine.AddPlaceholder(rec.Node)
	}
	p.hold(l)
}

// RestoreLedger reports each tenant's past usage to the engine, including that of uncharged lanes.
func (p *Pool) RestoreLedger() {
	half := p.engine.Rules().HalfLife
	past := p.ledger.Decayed(p.step.Now())
	for _, l := range p.All() {
		if l.rec.Held > 0 && !l.rec.Charged {
			past[l.rec.Tenant] += gang.Decayed(len(l.rec.GPUs), time.UnixMilli(l.rec.Held), p.step.Now(), half)
		}
	}
	var all scheduler.Together
	for _, tenant := range step.SortedKeys(past) {
		all = append(all, scheduler.Past{Tenant: tenant, GPUs: past[tenant]})
	}
	p.engine.Report(all, "restore the ledger")
}

// Occupy marks a restored lane's GPUs as used in the engine, whatever its state.
func (p *Pool) Occupy(l *Lane) {
	held := scheduler.Occupy{Seat: l.seat(), Place: l.site()}
	if g := p.gangs.Occupant(l.rec.Gang); g != nil {
		held.Need = g.Spec().MemberNeed
	}
	if err := p.engine.Send(held); err != nil {
		p.step.Fault("restore lane %s: %w", l.rec.ID, err)
		p.free(l)
	}
}

// Rejoin returns the lane of a restored gang's member. If that lane is gone or now belongs to another gang, it
// returns a closed placeholder and false.
func (p *Pool) Rejoin(run msg.Run, member int, m gang.Member, running bool) (l *Lane, stored bool) {
	l = p.Get(m.Lane)
	stored = l != nil && l.Run() == run
	if !stored {
		l = &Lane{tenure: tenureDeleted, purge: PurgeDone, rec: gang.Lane{
			Version: gang.SchemaVersion, ID: m.Lane, State: gang.LaneClosed, Node: m.Node, GPUs: m.GPUs,
			Gang: run.Gang, Attempt: run.Attempt, Member: member,
		}}
	}
	switch s := l.rec.State; {
	case running && s == gang.LaneBusy:
		p.reach(l, Accepted)
	case running && (s == gang.LaneClosed || s == gang.LaneLost):
		p.reach(l, Done) // otherwise its loss would have stopped the gang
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
