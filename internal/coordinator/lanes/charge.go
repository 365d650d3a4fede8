package lanes

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/gang"
)

// chargeBytes is an upper bound on the stored size of a lane and its tenant's account.
const chargeBytes = 2 << 10

// charge bills a lane's tenant for the time that the lane has held its GPUs. It writes the lane, its gang, the
// tenant's account and the monthly usage records in one transaction. Otherwise a leader could die between two writes,
// and its successor would charge the lane again.
func (p *Pool) charge(l *Lane) {
	if !l.rec.Uncharged() {
		return
	}
	use := p.currentUse(l)
	p.reserveCharge(l.rec.Gang, use.Months())
	p.step.Writes().Bind((*storedLane)(l), chargeBytes)
	p.edit(l).Charged = true
	p.gangs.Charge(l, int64(use.GPUs)*max(0, p.step.Now().Sub(use.From).Milliseconds()))
	p.ledger.Charge(use)
}

// RecordLosses adds the unsaved work of a gang's ended attempt to the ledger. The caller must then requeue or end the
// gang, which is stored in the same transaction. A new leader therefore does not record the losses again.
func (p *Pool) RecordLosses(g Gang, losses []gang.Loss) {
	p.reserveCharge(g.Run().Gang, ledger.LossMonths(losses))
	for _, loss := range losses {
		p.ledger.RecordLoss(usageKey(g), loss)
	}
}

// reserveCharge makes room in one transaction for a gang, a lane, an account and some monthly usage records, and adds
// the gang to it.
func (p *Pool) reserveCharge(id gang.ID, months int) {
	p.step.ReserveRecords(3 + months)
	monthBytes := months * ledger.MaxMonthBytes
	if !p.step.Writes().CanBind(chargeBytes + monthBytes + p.gangs.ChargeBytes(id)) {
		p.step.EndBatch()
	}
	p.step.Writes().AddBoundBytes(monthBytes)
	p.gangs.BindCharge(id)
}

// currentUse returns a lane's usage since its gang was placed.
func (p *Pool) currentUse(l *Lane) ledger.Use {
	u := ledger.Use{GPUs: len(l.rec.GPUs), From: l.HeldSince(), Until: p.step.Now(), GPUHourPrice: l.rec.GPUHourPrice, Utilization: l.rec.Utilization}
	u.Tenant = l.rec.Tenant
	u.Model = gang.ModelName(cmp.Or(l.rec.Model, l.rec.Template))
	if g := p.gangs.Occupant(l.rec.Gang); g != nil {
		u.UsageKey = usageKey(g)
		u.Work, u.WorkKnown = g.Work(l.rec.Attempt)
	}
	return u
}

func usageKey(g Gang) gang.UsageKey {
	spec := g.Spec()
	return gang.UsageKey{
		Tenant: g.Tenant(), Tier: g.Tier(), Model: gang.ModelName(cmp.Or(spec.Model, g.Template())), Submitter: spec.Submitter, User: spec.User,
	}
}

// HeldSince returns when the lane was assigned to its gang.
func (l *Lane) HeldSince() time.Time {
	if l.assignedAt.IsZero() { // the lane was assigned in an earlier term
		return time.UnixMilli(l.rec.Held)
	}
	return l.assignedAt
}

// Usage returns a snapshot of the ledger, including uncharged lanes, which is safe to use outside the leader's loop.
func (p *Pool) Usage() ledger.Snapshot {
	organizations := make(map[string]string) // keyed by tenant
	for _, t := range p.engine.Rules().Tenants {
		if t.Organization != "" {
			organizations[t.Name] = t.Organization
		}
	}
	return p.ledger.Snapshot(p.step.Now(), p.unchargedUse()).WithOrganizations(organizations)
}

// SampleCapacity records the cluster's current number of GPUs in the ledger.
func (p *Pool) SampleCapacity(count ledger.GPUCount) {
	p.ledger.SampleCapacity(p.step.Now(), count, p.unchargedUse)
}

func (p *Pool) unchargedUse() []ledger.Use {
	uses := make([]ledger.Use, 0, p.Count())
	for _, l := range p.All() {
		if l.rec.Uncharged() {
			uses = append(uses, p.currentUse(l))
		}
	}
	return uses
}

// saveUtilizationAfter limits how much measured utilization a failover can lose. A lane's utilization is normally
// written with the lane's next change. It causes a write itself once the unsaved time reaches both
// saveUtilizationAfter and a quarter of the saved time. A run of a week thus costs about 30 writes.
const saveUtilizationAfter = 10 * time.Minute

// AddUtilization adds measured GPU time to a lane. See saveUtilizationAfter for when that is stored.
func (p *Pool) AddUtilization(l *Lane, u gang.Utilization) {
	saved := max(0, l.rec.Utilization.MeasuredMillis-l.unsavedMillis)
	r := p.editLazily(l)
	l.unsavedMillis += u.MeasuredMillis
	if l.unsavedMillis >= max(int64(len(r.GPUs))*saveUtilizationAfter.Milliseconds(), saved/4) {
		r = p.edit(l)
		l.unsavedMillis = 0
	}
	r.Utilization = r.Utilization.Plus(u)
}
