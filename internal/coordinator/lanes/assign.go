package lanes

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/warmups"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// A lane outlives its gang: its runner keeps its weights loaded, so the next matching gang starts immediately,
// without Nomad. The engine counts the GPUs of an idle lane as free and warm.

// FindIdle returns the idle lane that each member can reuse, or nil for a member that needs a new one.
func (p *Pool) FindIdle(g Gang, placement gang.Placement) []*Lane {
	found := make([]*Lane, len(placement))
	for member, m := range placement {
		found[member] = p.idleFor(g, m)
	}
	if !fitTogether(g.Spec(), found) {
		clear(found)
	}
	return found
}

func (p *Pool) idleFor(g Gang, m gang.Member) *Lane {
	uuids := p.engine.UUIDs(m)
	if len(uuids) == 0 {
		return nil
	}
	l := p.Holder(uuids[0])
	version := p.templates.Version(g.Template())
	switch {
	case l == nil || l.rec.Gang != "" || l.rec.State != gang.LaneIdle || !l.Connected() || l.retired():
	case !slices.Equal(l.rec.UUIDs, uuids) || l.rec.Node != m.Node:
	case l.rec.Template != g.Template() || version == 0 || l.rec.TemplateVersion != version:
	case (l.rec.Model != g.Spec().Model || l.rec.Pins != g.Spec().Pins.Key()) && !l.canSwitchFor(g):
	case l.rec.RunAs != g.Spec().RunAs || l.rec.Profile != g.Spec().Profile || p.KeeperTooOldFor(l, g.Run().Gang) || l.couldRepeatFailure(g):
	case g.Spec().ReuseScope() == gang.ReuseNever || l.rec.ReuseScope() == gang.ReuseNever:
	case l.rec.ReuseScope() == gang.ReuseTenant && l.rec.Tenant != g.Tenant():
	case l.rec.ReuseScope() != gang.ReuseTenant && g.Spec().ReuseScope() == gang.ReuseTenant: // the lane may have served other tenants
	default:
		return l
	}
	return nil
}

// Reuse assigns an idle lane to a member. If the lane has another model, the caller must then call OrderSwitch. If
// Lane.ResetsBetweenGangs is true, the caller must instead admit its keeper again.
func (p *Pool) Reuse(l *Lane, g Gang, member int) {
	if model := g.Spec().Model; model != l.rec.Model {
		l.load = loadTimer{} // the measured load time was that of another model
		l.parking.pendingSwitch = &modelSwitch{began: p.step.Now(), fromParked: l.HasParked(model)}
	}
	p.assign(l, g, member)
	l.reused = true
	l.stage = Ready
	l.port = 0
	l.rshTicket = ""
	l.order = OrderNone
	if l.ResetsBetweenGangs() {
		l.stage = Admitted
	}
	if !l.SwitchingModel() && g.PreviousFailure() == failure.ParkingOOM {
		p.reportParked(l) // this report disables preloads
	}
}

// ResetsBetweenGangs reports whether the keeper removes all processes and files after each gang, and prepares the lane
// again for the next.
func (l *Lane) ResetsBetweenGangs() bool { return l.rec.Profile != "" }

// RunCleared records that the keeper has ended the run, and removed its files.
func (p *Pool) RunCleared(l *Lane) { l.cleared = true }

// Reused reports whether the lane is known to have served an earlier run.
func (l *Lane) Reused() bool { return l.reused }

// EndedIdle reports whether a warm lane is closing without having accepted its gang's run.
func (l *Lane) EndedIdle() bool { return l.reused && l.retired() && l.stage < RunAccepted }

// Create adds a lane for a member. The lane holds its GPUs immediately. The caller must then call OpenWhenFree.
func (p *Pool) Create(g Gang, member int, m gang.Member, nodeName string) *Lane {
	l := &Lane{rec: gang.Lane{
		Version: gang.SchemaVersion, ID: m.Lane, State: gang.LaneOpening, Node: m.Node, NodeName: nodeName,
		GPUs: m.GPUs, UUIDs: p.engine.UUIDs(m), Template: g.Template(), TemplateVersion: p.templates.Version(g.Template()),
		Job: gang.LaneJobID(g.Template(), m.Node, m.Lane), RunAs: g.Spec().RunAs, Profile: g.Spec().Profile, Need: g.Spec().MemberNeed,
	}}
	p.assign(l, g, member)
	p.add(l)
	p.holdGPUs(l)
	p.clearParked(l)
	return l
}

// assign records which member has the lane, and who pays for it.
func (p *Pool) assign(l *Lane, g Gang, member int) {
	r := p.edit(l)
	spec := g.Spec()
	r.Gang = g.Run().Gang
	r.Attempt = g.Run().Attempt
	r.Member = member
	r.Tenant = g.Tenant()
	r.Model = spec.Model
	r.Fence = p.cfg.Fence
	r.Why = ""
	if r.Reuse != gang.ReuseTenant { // a lane that is reserved for one tenant stays reserved
		r.Reuse = spec.Reuse
	}
	r.Pins = spec.Pins.Key()
	r.LostAfterMillis = p.LostAfter(g).Milliseconds()
	r.Held = gang.Millis(p.step.Now())
	r.Charged = false
	if n := p.engine.Cluster().Node(r.Node); n != nil && len(n.GPUs) > 0 {
		r.GPUHourPrice = p.hourlyPrice(n.ID) / float64(len(n.GPUs)) // store the price now, because the node may be gone by the time of the charge
	}
	l.assignedAt = p.step.Now().Add(-time.Duration(p.step.Now().Nanosecond()) % time.Millisecond) // truncated to milliseconds, like the stored time
	r.Utilization = gang.Utilization{}
	l.unsavedMillis = 0
	l.ignoredStop = false
	l.cleared = false
	l.prefetch = PrefetchNone
	l.storeWait = StoreWait{}
}

// Vacate makes a lane idle once its ranks have stopped. It reports false if the lane must close instead.
func (p *Pool) Vacate(l *Lane) bool {
	if !p.Reusable(l) || l.ResetsBetweenGangs() && !l.cleared { // a gang that never ran has left its files in the lane
		l.order = min(l.order, OrderRun) // clear any pending yield
		return false
	}
	p.moveTo(l, gang.LaneIdle)
	p.editLazily(l).Why = "" // Detach stores this change, in the same transaction as the charge
	return true
}

// Detach charges a lane's gang, and removes the gang from the lane. It calls settle before it returns the GPUs to the
// engine, so that a requeued gang is back at its old queue position by then.
func (p *Pool) Detach(l *Lane, settle func(msg.Run)) {
	p.charge(l)
	g := p.gangOf(l)
	run := l.Run()
	seat := l.seat()
	r := p.edit(l)
	r.Gang = ""
	r.Attempt = 0
	r.Member = 0
	r.LostAfterMillis = 0
	l.order = OrderNone
	l.closeBy = time.Time{}
	l.stage = Ready
	l.idleUntil = p.step.Now().Add(p.cfg.LaneIdle)
	settle(run)
	p.engine.Report(scheduler.Release{Seat: seat}, "free the GPUs of lane %s", r.ID)
	if g != nil && g.Spec().LaneKey() != r.LaneKey() {
		p.reportWarm(l, r.LaneKey()) // correct the engine, which assumes that the lane has the gang's key
	}
}

// couldRepeatFailure reports whether the gang's previous attempt failed in a model switch or through parking, and
// this lane could fail in the same way. Such a failure spends no retry, so it must not repeat.
func (l *Lane) couldRepeatFailure(g Gang) bool {
	switches := l.SwitchingModel() || l.rec.Model != g.Spec().Model
	switch g.PreviousFailure() {
	case failure.SwitchFailed:
		return switches
	case failure.ParkingOOM:
		return switches || l.HoldsOtherModels() || l.parking.hold.awaitedModel != ""
	}
	return false
}

// Reusable reports whether a lane can serve another gang after its current one.
func (p *Pool) Reusable(l *Lane) bool {
	if p.cfg.LaneIdle == 0 || !l.Connected() || l.retired() || l.rec.ReuseScope() == gang.ReuseNever {
		return false
	}
	if l.rec.State != gang.LaneIdle && l.rec.State != gang.LaneBusy || l.ResetsBetweenGangs() && !l.canReset {
		return false
	}
	return p.OutdatedReason(l) == ""
}

// OutdatedReason returns why an idle lane must not be reused, or "".
func (p *Pool) OutdatedReason(l *Lane) string {
	if p.templates.Version(l.rec.Template) > l.rec.TemplateVersion {
		return "template changed"
	}
	if l.TooOld() {
		return "its keeper is older than release " + gang.MinNodeRelease
	}
	if l.together.broken {
		return "a lane that shared its model has closed"
	}
	return warmups.Unusable(p.engine.Cluster().Node(l.rec.Node), l.rec.GPUs)
}

// ReportCold reports to the engine that a lane's weights are no longer loaded.
func (p *Pool) ReportCold(l *Lane) { p.reportWarm(l, "") }

func (p *Pool) reportWarm(l *Lane, model string) {
	if !p.isNewestHolder(l) {
		return
	}
	warm := scheduler.Warm{Place: l.placement(), Model: model}
	p.engine.ReportIfKnown(warm, "report warm state of lane %s to scheduler", l.rec.ID)
	if model != "" {
		p.reportParked(l)
	}
}
