// Package fairshare accounts for the current and decayed past use of GPUs by each tenant and
// organization, which orders the queue within a tier, and computes weighted max-min shares.
package fairshare

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Ledger holds the accounts of all active tenants.
type Ledger struct {
	tenants       map[string]*Account
	unconfigured  []*Account
	organizations []*Account // by name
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
		if halfLife == 0 {
			t.Past = 0
			t.debt = Debt{}
			t.bias = 0 // it would never decay
		}
	}
	l.organize(organizations, all)
	l.scaleGuarantees()
}

// Tenant is who pays.
type Tenant struct {
	Name string `json:"name"`
	// Weight of its fair share; 0 reads as 1.
	Weight float64 `json:"weight,omitempty"`
	// Guaranteed GPUs come back from borrowers when it asks.
	Guaranteed int `json:"guaranteed,omitempty"`
	// MaxGPUs bounds what it runs at one time; 0 means no bound.
	MaxGPUs int `json:"max_gpus,omitempty"`
	// Organization is empty if it competes as an organization of its own.
	Organization string `json:"organization,omitempty"`
}

// Account is the settings and usage of a tenant, or of an organization. Its methods change the
// usage, so that both levels agree.
type Account struct {
	Tenant
	Waiting int // gangs
	Running int // GPUs
	Planned int // GPUs more that plans hold for it
	// Surcharge is what its runs are charged beyond their GPUs, because CPU or memory is their dominant resource.
	Surcharge int
	// Backfilled counts the running GPUs that started ahead of one of its older gangs.
	Backfilled int
	// Past is its decayed use in GPUs: ln 2 / half_life times the integral of its
	// GPUs x 2^(-age / half_life). While it runs r GPUs it approaches r.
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

// Account is the one of a name. One that the configuration does not name is there
// until Prune.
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
	// MaxUnconfigured bounds the tenants that the configuration does not name: any word
	// in a submission makes one, and each event looks at all.
	MaxUnconfigured = 1000
	// Negligible is the past use, in GPUs, below which a tenant is as one that never had
	// any.
	Negligible = 0.001
)

// Prune drops those that the configuration does not name, once they have
// nothing, and had nothing that counts still. A class may go on naming one as spared:
// that matters only until GPUs are free again, which those were that it had.
func (l *Ledger) Prune(now time.Time) {
	l.unconfigured = slices.DeleteFunc(l.unconfigured, func(t *Account) bool {
		if l.matters(t, now) {
			return false
		}
		delete(l.tenants, t.Name)
		return true
	})
}

// matters reports whether a tenant has, wants or lately had something, at a time
// since the last event.
func (l *Ledger) matters(t *Account, now time.Time) bool {
	return t.Waiting > 0 || t.Running > 0 || t.Planned > 0 || l.PastAt(t, now) >= Negligible
}

// Admit refuses names that would exceed the limit on unconfigured tenants.
func (l *Ledger) Admit(now time.Time, names []string) error {
	fresh := make(map[string]bool)
	for _, name := range names {
		if l.tenants[name] == nil {
			fresh[name] = true
		}
	}
	if len(fresh) == 0 || len(l.unconfigured)+len(fresh) <= MaxUnconfigured {
		return nil
	}
	there := 0
	for _, t := range l.unconfigured {
		if l.matters(t, now) {
			there++
		}
	}
	if there+len(fresh) <= MaxUnconfigured {
		return nil
	}
	return gang.TooManyTenants.Refuse("tenant", "%s no tenant block, and %d unconfigured tenants are already active (limit %d); add a block or use an existing tenant",
		lacking(slices.Sorted(maps.Keys(fresh))), there, MaxUnconfigured)
}

// lacking names the first of some tenants as the subject of a sentence.
func lacking(names []string) string {
	if len(names) == 1 {
		return fmt.Sprintf("%q has", names[0])
	}
	return fmt.Sprintf("%q and %d more have", names[0], len(names)-1)
}

// kept is the part of past use that counts once more time has passed.
func (l *Ledger) kept(passed time.Duration) float64 {
	return math.Exp2(-passed.Seconds() / l.halfLife.Seconds())
}

// fades is the past of a tenant of which a part is kept, while it ran what it
// runs.
func (t *Account) fades(kept float64) float64 {
	charged := float64(t.Running + t.Surcharge)
	return charged + (t.Past-charged)*kept
}

// PastAt is the past of a tenant at a time since the last event.
func (l *Ledger) PastAt(t *Account, now time.Time) float64 {
	if passed := now.Sub(l.accounted); passed > 0 && l.halfLife > 0 {
		return t.fades(l.kept(passed))
	}
	return t.Past
}

// Usage is current plus decayed past use and the bias of its debt, per unit of weight, leaving out some running GPUs.
func (t *Account) Usage(excluded int) float64 {
	usage := float64(t.Running+t.Surcharge-excluded) + t.Past
	if t.bias != 0 {
		usage = max(usage+t.bias, leastUsage*usage)
	}
	return usage / t.Weight
}

// Advance decays past use up to now and returns the time since the last call.
func (l *Ledger) Advance(now time.Time) time.Duration {
	passed := now.Sub(l.accounted)
	l.accounted = now
	if passed > 0 && l.halfLife > 0 {
		kept := l.kept(passed)
		for _, t := range l.tenants {
			t.Past = t.fades(kept)
		}
		for _, o := range l.organizations {
			o.sumPast()
		}
	}
	return passed
}

// Accounts returns the accounts by tenant name. The caller must not change the map.
func (l *Ledger) Accounts() map[string]*Account { return l.tenants }

// AsOf returns the time up to which past use has been decayed.
func (l *Ledger) AsOf() time.Time { return l.accounted }
