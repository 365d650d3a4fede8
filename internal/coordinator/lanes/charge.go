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
	if l.rec.Charged || l.rec.Held == 0 {
		return
	}
	use := p.currentUse(l)
	p.step.ReserveRecords(3 + use.Months())
	bytes := chargeBytes + use.Months()*ledger.MaxMonthBytes
	if !p.step.Writes().CanBind(bytes + p.gangs.ChargeBytes(l.rec.Gang)) {
		p.step.EndBatch()
	}
	p.step.Writes().Bind((*storedLane)(l), bytes)
	p.edit(l).Charged = true
	p.gangs.Charge(l.rec.Gang, int64(use.GPUs)*max(0, p.step.Now().Sub(use.From).Milliseconds()), use.Utilization)
	p.ledger.Charge(use)
}

// currentUse returns a lane's usage since its gang was placed.
func (p *Pool) currentUse(l *Lane) ledger.Use {
	u := ledger.Use{GPUs: len(l.rec.GPUs), From: l.HeldSince(), Until: p.step.Now(), GPUHourPrice: l.rec.GPUHourPrice, Utilization: l.rec.Utilization}
	u.Tenant = l.rec.Tenant
	u.Model = gang.ModelName(cmp.Or(l.rec.Model, l.rec.Template))
	if g := p.gangs.Occupant(l.rec.Gang); g != nil {
		u.Tier = g.Tier()
	}
	return u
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
	uncharged := make([]ledger.Use, 0, p.Count())
	for _, l := range p.All() {
		if l.rec.Held > 0 && !l.rec.Charged {
			uncharged = append(uncharged, p.currentUse(l))
		}
	}
	organizations := make(map[string]string) // keyed by tenant
	for _, t := range p.engine.Rules().Tenants {
		if t.Organization != "" {
			organizations[t.Name] = t.Organization
		}
	}
	return p.ledger.Snapshot(uncharged).WithOrganizations(organizations)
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
