// Package ledger accounts for the GPU time that tenants have used.
package ledger

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

// Ledger holds one account for each tenant that has been charged.
type Ledger struct {
	accounts *writeset.Table[gang.Account]
	history  *history
	halfLife time.Duration
}

// New returns an empty ledger whose past usage decays with the given half-life.
func New(writes *writeset.Set, halfLife time.Duration) *Ledger {
	return &Ledger{writeset.NewTable[gang.Account](writes, writeset.Account, gang.AccountKey), newHistory(writes), halfLife}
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
	l.history.add(u)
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
}
