package scheduler

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// Expect is, at a time since the engine's last event, when a gang that waits
// should start, where it holds a reservation, and when one that runs should be
// over, and until when it is protected; the zero time where that is not known, or
// not so.
func (e *Engine) Expect(id gang.ID, now time.Time) (starts, ends, protected time.Time) {
	if w := e.queue.byID[id]; w != nil {
		starts = w.reservedStart()
	}
	if r := e.runs.byID[id]; r != nil && r.stop == nil {
		ends = r.end
		until := e.timeAt(r.protection.until)
		if r.starting(&e.cfg, now) {
			until = until.Add(now.Sub(r.ready)) // as if it took its first step now
		}
		if until.After(now) {
			protected = until
		}
	}
	return starts, ends, protected
}

// Done is the run time that a gang has done at a time since the engine's last
// event, at the preferred size and at speed 1; 0 for one that does not run.
func (e *Engine) Done(id gang.ID, now time.Time) time.Duration {
	if r := e.runs.byID[id]; r != nil {
		return r.progress(now)
	}
	return 0
}

// Shares says who has, wants, and is entitled to how much, at a time since the
// engine's last event. What tiers have saved up is as of that event.
func (e *Engine) Shares(now time.Time) gang.Shares {
	out := gang.Shares{Capacity: e.capacity()}
	waiting, wanted := make(map[*fairshare.Account]int), make(map[*fairshare.Account]int)
	for _, t := range e.tiers {
		row := gang.TierShare{
			Name: t.Name, Priority: t.Priority, MinShare: t.MinShare, CreditGPUSeconds: t.credit, Running: t.running,
			TargetMillis: t.TargetWait.Milliseconds(),
		}
		for _, l := range t.lines {
			for _, w := range l.All() {
				if w.Held {
					continue
				}
				row.Waiting++
				row.Wanted += w.Spec.GPUs
				waiting[l.tenant]++
				wanted[l.tenant] += w.Spec.GPUs
			}
		}
		out.Running += t.running
		out.Tiers = append(out.Tiers, row)
	}
	out.Free = e.cluster.GPUs(cluster.Free)
	tenants := slices.SortedFunc(maps.Values(e.ledger.Accounts()), fairshare.ByName)
	demands, entitled := make([]float64, len(tenants)), make(map[*fairshare.Account]float64)
	for i, t := range tenants {
		demands[i] = float64(t.Running + wanted[t])
	}
	fairshare.Divide(tenants, demands, float64(out.Capacity), entitled)
	row := func(a *fairshare.Account) gang.TenantShare {
		return gang.TenantShare{
			Name: a.Name, Organization: a.Organization, Weight: a.Weight, Guaranteed: a.Guaranteed, MaxGPUs: a.MaxGPUs,
			Running: a.Running, Waiting: waiting[a], Wanted: wanted[a], Entitled: entitled[a], Past: e.ledger.PastAt(a, now),
		}
	}
	for _, t := range tenants {
		out.Tenants = append(out.Tenants, row(t))
		if org := t.Parent(); org != nil {
			waiting[org], wanted[org] = waiting[org]+waiting[t], wanted[org]+wanted[t]
		}
	}
	for _, org := range e.ledger.Organizations() {
		out.Organizations = append(out.Organizations, row(org))
	}
	return out
}
