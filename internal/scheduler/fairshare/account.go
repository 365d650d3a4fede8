// Package fairshare tracks the current and decayed past GPU usage of each tenant and organization, which orders the
// queue within a tier. It also computes weighted max-min shares.
package fairshare

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Ledger holds the accounts of all active tenants and of the configured organizations. An organization's usage is
// always the sum of its tenants' usage.
type Ledger struct {
	tenants       map[string]*Account
	unconfigured  []*Account
	organizations []*Account // sorted by name
	halfLife      time.Duration
	accounted     time.Time
	// capacity is the number of healthy GPUs, and guaranteed the sum of the configured guarantees.
	capacity, guaranteed int
}

// NewLedger opens an account for each configured organization and tenant. A half-life of 0 ignores past use.
func NewLedger(organizations []Organization, tenants []Tenant, halfLife time.Duration) *Ledger {
	l := &Ledger{tenants: make(map[string]*Account)}
	l.Configure(organizations, tenants, halfLife)
	return l
}

// Configure replaces all settings. Tenants keep their usage.
func (l *Ledger) Configure(organizations []Organization, tenants []Tenant, halfLife time.Duration) {
	configured := make(map[string]bool)
	for _, t := range tenants {
		l.Account(t.Name).Tenant = newAccount(t).Tenant
		configured[t.Name] = true
	}
	l.halfLife = halfLife
	l.unconfigured = nil
	all := slices.SortedFunc(maps.Values(l.tenants), ByName)
	for _, t := range all {
		if !configured[t.Name] {
			t.Tenant = Tenant{Name: t.Name, Weight: 1}
			l.unconfigured = append(l.unconfigured, t)
		}
		if halfLife == 0 { // Without a half-life, past usage and debt would never decay.
			t.Past = 0
			t.debt = Debt{}
			t.bias = 0
		}
	}
	l.organize(organizations, all)
	l.scaleGuarantees()
}

// Tenant is the configuration of a tenant, the owner to which a gang's usage is charged.
type Tenant struct {
	Name string `json:"name"`
	// Weight is the tenant's fair-share weight; 0 means 1.
	Weight float64 `json:"weight,omitempty"`
	// Guaranteed is the number of GPUs that the tenant can reclaim from borrowers on demand.
	Guaranteed int `json:"guaranteed,omitempty"`
	// MaxGPUs limits the GPUs that the tenant holds at one time; 0 means no limit.
	MaxGPUs int `json:"max_gpus,omitempty"`
	// Organization names the tenant's organization. If it is empty, the tenant competes on its own.
	Organization string `json:"organization,omitempty"`
}

// Account holds the settings and usage of a tenant or an organization. Change the usage only through its methods,
// which keep a tenant and its organization consistent.
type Account struct {
	Tenant
	Waiting int // the number of pending gangs
	Running int // the GPUs that the account's runs hold
	Planned int // the additional GPUs that plans hold for the account's preemptors, resizes and moves
	// Surcharge is the extra GPUs that the account is charged for runs whose dominant resource is CPU or memory.
	Surcharge int
	// Backfilled counts the GPUs of runs that started ahead of one of the account's older gangs.
	Backfilled int
	// Past is the decayed past usage, in GPUs. It is an exponential moving average of the GPUs held, with the
	// configured half-life. While the account holds r GPUs, Past approaches r.
	Past float64

	guarantee int
	debt      Debt
	bias      float64
	parent    *Account
	group
}

func newAccount(t Tenant) *Account {
	if t.Weight == 0 {
		t.Weight = 1
	}
	return &Account{Tenant: t}
}

// Account returns a tenant's account, and creates it if necessary. The account of an unconfigured tenant lasts until
// Prune drops it.
func (l *Ledger) Account(name string) *Account {
	t := l.tenants[name]
	if t == nil {
		t = newAccount(Tenant{Name: name})
		l.tenants[name] = t
		l.unconfigured = append(l.unconfigured, t)
	}
	return t
}

const (
	// MaxUnconfigured limits the tenants that are not in the configuration. Any tenant name in a submission creates
	// an account, and each event visits all accounts.
	MaxUnconfigured = 1000
	// Negligible is the past usage, in GPUs, below which a tenant counts as having none.
	Negligible = 0.001
)

// Prune drops the accounts of unconfigured tenants that have no gangs and negligible past usage.
func (l *Ledger) Prune(now time.Time) {
	l.unconfigured = slices.DeleteFunc(l.unconfigured, func(t *Account) bool {
		if l.isActive(t, now) {
			return false
		}
		delete(l.tenants, t.Name)
		return true
	})
}

// isActive reports whether a tenant has gangs, plans or significant past usage as of now.
func (l *Ledger) isActive(t *Account, now time.Time) bool {
	return t.Waiting > 0 || t.Running > 0 || t.Planned > 0 || l.PastAt(t, now) >= Negligible
}

// Admit refuses names that would exceed the limit on unconfigured tenants.
func (l *Ledger) Admit(now time.Time, names []string) error {
	newNames := make(map[string]bool)
	for _, name := range names {
		if l.tenants[name] == nil {
			newNames[name] = true
		}
	}
	if len(newNames) == 0 || len(l.unconfigured)+len(newNames) <= MaxUnconfigured {
		return nil
	}
	active := 0
	for _, t := range l.unconfigured {
		if l.isActive(t, now) {
			active++
		}
	}
	if active+len(newNames) <= MaxUnconfigured {
		return nil
	}
	return gang.TooManyTenants.Refuse("tenant", "%s no tenant block, and %d unconfigured tenants are already active (limit %d); add a block or use an existing tenant",
		tenantsSubject(slices.Sorted(maps.Keys(newNames))), active, MaxUnconfigured)
}

// tenantsSubject returns the subject and verb of a message about tenants, such as `"a" and 2 more have`.
func tenantsSubject(names []string) string {
	if len(names) == 1 {
		return fmt.Sprintf("%q has", names[0])
	}
	return fmt.Sprintf("%q and %d more have", names[0], len(names)-1)
}

// decayFactor returns the fraction of past usage that remains after the given time.
func (l *Ledger) decayFactor(elapsed time.Duration) float64 {
	return math.Exp2(-elapsed.Seconds() / l.halfLife.Seconds())
}

// decayedPast returns the account's past usage after a period with the given decay factor, during which its current
// usage was constant.
func (t *Account) decayedPast(factor float64) float64 {
	charged := float64(t.Running + t.Surcharge)
	return charged + (t.Past-charged)*factor
}

// PastAt returns a tenant's past usage as of now, which must not be before the last event.
func (l *Ledger) PastAt(t *Account, now time.Time) float64 {
	if elapsed := now.Sub(l.accounted); elapsed > 0 && l.halfLife > 0 {
		return t.decayedPast(l.decayFactor(elapsed))
	}
	return t.Past
}

// Usage returns the account's fair-share usage: current usage, decayed past usage and the bias from its debt, divided
// by its weight. excluded is a number of running GPUs to leave out.
func (t *Account) Usage(excludedGPUs int) float64 {
	usage := float64(t.Running+t.Surcharge-excludedGPUs) + t.Past
	if t.bias != 0 {
		usage = max(usage+t.bias, leastUsage*usage)
	}
	return usage / t.Weight
}

// Advance decays past use up to now and returns the time since the last call.
func (l *Ledger) Advance(now time.Time) time.Duration {
	elapsed := now.Sub(l.accounted)
	l.accounted = now
	if elapsed > 0 && l.halfLife > 0 {
		factor := l.decayFactor(elapsed)
		for _, t := range l.tenants {
			t.Past = t.decayedPast(factor)
		}
		for _, o := range l.organizations {
			o.sumPast()
		}
	}
	return elapsed
}

// Accounts returns the accounts by tenant name. The caller must not change the map.
func (l *Ledger) Accounts() map[string]*Account { return l.tenants }

// AsOf returns the time up to which past use has been decayed.
func (l *Ledger) AsOf() time.Time { return l.accounted }
