package scheduler

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// ExpectedTimes returns a pending gang's reserved start, or a running gang's expected end and the end of its
// protection. A time that is unknown or does not apply is zero. now must not be before the last event.
func (e *Engine) ExpectedTimes(id gang.ID, now time.Time) (starts, ends, protected time.Time) {
	if pending := e.state.Queue.ByID[id]; pending != nil {
		starts = pending.ReservedStart()
	}
	if r := e.state.Runs.ByID[id]; r != nil && r.Stop == nil {
		ends = r.End
		until := e.state.TimeAt(r.Protection.Until)
		if r.FirstStepOverdue(&e.state.Config, now) {
			until = until.Add(now.Sub(r.Ready)) // Assume that the run takes its first step now.
		}
		if until.After(now) {
			protected = until
		}
	}
	return starts, ends, protected
}

// ProgressAt returns the run time that a gang has completed by now. The time is normalized to the gang's preferred
// size and a relative speed of 1. It returns 0 if the gang is not running. now must not be before the last event.
func (e *Engine) ProgressAt(id gang.ID, now time.Time) time.Duration {
	if r := e.state.Runs.ByID[id]; r != nil {
		return r.CompletedRunTime(now)
	}
	return 0
}

// Shares returns the GPUs that each tier, tenant and organization holds, requests and is entitled to. now must not be
// before the last event. The tiers' credit is as of that event.
func (e *Engine) Shares(now time.Time) client.Shares {
	out := client.Shares{Capacity: e.state.Capacity()}
	waiting := make(map[*fairshare.Account]int)
	wanted := make(map[*fairshare.Account]int)
	for _, t := range e.state.Tiers {
		row := client.TierShare{
			Name: t.Name, Priority: t.Priority, MinShare: t.MinShare, CreditGPUSeconds: t.Credit, Running: t.RunningGPUs,
			TargetMillis: t.TargetWait.Milliseconds(),
		}
		for _, l := range t.TenantLines {
			for _, pending := range l.All() {
				if pending.Held {
					continue
				}
				row.Waiting++
				row.Wanted += pending.Spec.GPUs
				waiting[l.Tenant]++
				wanted[l.Tenant] += pending.Spec.GPUs
			}
		}
		out.Running += t.RunningGPUs
		out.Tiers = append(out.Tiers, row)
	}
	out.Free = e.state.Cluster.GPUs(cluster.Free)
	tenants := slices.SortedFunc(maps.Values(e.state.Ledger.Accounts()), fairshare.ByName)
	demands := make([]float64, len(tenants))
	entitled := make(map[*fairshare.Account]float64)
	for i, t := range tenants {
		demands[i] = float64(t.Running + wanted[t])
	}
	fairshare.Divide(tenants, demands, float64(out.Capacity), entitled)
	row := func(a *fairshare.Account) client.TenantShare {
		return client.TenantShare{
			Name: a.Name, Organization: a.Organization, Weight: a.Weight, Guaranteed: a.Guaranteed, MaxGPUs: a.MaxGPUs,
			Running: a.Running, Waiting: waiting[a], Wanted: wanted[a], Entitled: entitled[a], Past: e.state.Ledger.PastAt(a, now),
		}
	}
	for _, t := range tenants {
		out.Tenants = append(out.Tenants, row(t))
		if org := t.Parent(); org != nil {
			waiting[org] += waiting[t]
			wanted[org] += wanted[t]
		}
	}
	for _, org := range e.state.Ledger.Organizations() {
		out.Organizations = append(out.Organizations, row(org))
	}
	return out
}
