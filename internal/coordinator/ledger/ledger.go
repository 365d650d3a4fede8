// Package ledger accounts for the cluster's GPU time: what tenants have used, how they spent it, and what was left.
//
// A lane is charged when it releases its GPUs, as work or loading. When an attempt is requeued or fails, its unsaved
// work is also recorded as lost. The cluster's capacity is recorded separately. A report adds the lanes that are not
// charged yet, and derives the idle time as the capacity that nothing else explains.
package ledger

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Ledger holds one account for each tenant that has been charged.
type Ledger struct {
	accounts *writeset.Table[gang.Account]
	history  *history
	capacity *capacity
	halfLife time.Duration
}

// New returns an empty ledger whose past usage decays with the given half-life.
func New(writes *writeset.Set, halfLife time.Duration) *Ledger {
	return &Ledger{
		accounts: writeset.NewTable[gang.Account](writes, writeset.Account, gang.AccountKey),
		history:  newHistory(writes),
		capacity: newCapacity(writes),
		halfLife: halfLife,
	}
}

// SetHalfLife changes how fast past usage decays. Totals are not affected.
func (l *Ledger) SetHalfLife(halfLife time.Duration) { l.halfLife = halfLife }

// Restore loads stored accounts and their history.
func (l *Ledger) Restore(accounts []*gang.Account, months []*Month) {
	l.history.restore(months)
	for _, a := range accounts {
		l.accounts.Load(a.Tenant, *a)
	}
}

// Charge records that a tenant held GPUs for an interval.
func (l *Ledger) Charge(u Use) {
	a, ok := l.accounts.Get(u.Tenant)
	if !ok {
		a = gang.Account{Version: gang.SchemaVersion, Tenant: u.Tenant}
	}
	a.Charge(u.GPUs, u.From, u.Until, l.halfLife)
	l.accounts.Put(u.Tenant, a)
	for date, usage := range u.days() {
		l.history.add(u.UsageKey, date, usage)
	}
}

// RecordLoss records that work has to be repeated. It does not change what the tenant is charged.
func (l *Ledger) RecordLoss(key gang.UsageKey, loss gang.Loss) {
	if _, ok := l.accounts.Get(key.Tenant); !ok { // its first lane is not charged yet, and Expire deletes history without an account
		l.accounts.Put(key.Tenant, gang.Account{Version: gang.SchemaVersion, Tenant: key.Tenant, At: loss.Until})
	}
	for date, part := range (interval{loss.From, loss.Until}).days() {
		l.history.add(key, date, ganginfo.UsageTotals{LostMillis: int64(loss.GPUs) * part.millis()})
	}
}

// Decayed returns each tenant's decayed past usage, in GPUs.
func (l *Ledger) Decayed(now time.Time) map[string]float64 {
	out := make(map[string]float64, l.accounts.Len())
	for tenant, a := range l.accounts.All() {
		out[tenant] = a.PastAt(now, l.halfLife)
	}
	return out
}

// Totals returns each tenant's total usage, in GPU-milliseconds.
func (l *Ledger) Totals() map[string]int64 {
	out := make(map[string]int64, l.accounts.Len())
	for tenant, a := range l.accounts.All() {
		out[tenant] = a.GPUMillis
	}
	return out
}

// Expire deletes old history. It also deletes the accounts that were last charged before the history starts, unless
// keep returns true. It deletes the history first. If the deletions need two transactions, a tenant's history then
// never exceeds its account in between.
func (l *Ledger) Expire(now time.Time, keep func(tenant string) bool) {
	start := gang.Millis(historyStart(now))
	unused := func(a gang.Account) bool { return a.At < start && !keep(a.Tenant) }
	l.history.expire(now, func(tenant string) bool {
		a, ok := l.accounts.Get(tenant)
		return !ok || unused(a)
	})
	l.accounts.DeleteFunc(unused)
	l.capacity.expire(now)
}
