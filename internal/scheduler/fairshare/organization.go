package fairshare

import (
	"cmp"
	"math"
	"slices"
)

// Organization is a group of tenants that competes as one.
type Organization struct {
	Name string `json:"name"`
	// Weight is the organization's fair-share weight; 0 means 1.
	Weight float64 `json:"weight,omitempty"`
	// Guaranteed is the organization's guarantee in GPUs. It includes its tenants' guarantees, and is at least their sum.
	Guaranteed int `json:"guaranteed,omitempty"`
	// MaxGPUs limits the GPUs that its tenants hold together; 0 means no limit.
	MaxGPUs int `json:"max_gpus,omitempty"`
}

// group is the part of an account that only an organization has.
type group struct {
	tenants []*Account // the organization's tenants, sorted by name
	// lightest caches the lowest usage among the tenants that have pending gangs. It is valid if lightestKnown is set.
	lightest      float64
	lightestKnown bool
}

// organize opens the organizations' accounts. Each is the sum of its tenants' accounts, so a
// tenant that moves takes its usage along.
func (l *Ledger) organize(organizations []Organization, tenants []*Account) {
	l.organizations = nil
	byName := make(map[string]*Account)
	for _, o := range organizations {
		byName[o.Name] = newAccount(Tenant{Name: o.Name, Weight: o.Weight, Guaranteed: o.Guaranteed, MaxGPUs: o.MaxGPUs})
		l.organizations = append(l.organizations, byName[o.Name])
	}
	slices.SortFunc(l.organizations, ByName)
	guaranteed := make(map[*Account]int)
	for _, t := range tenants {
		o := byName[t.Organization]
		t.parent = o
		if o == nil {
			continue
		}
		o.tenants = append(o.tenants, t)
		o.Waiting += t.Waiting
		o.Running += t.Running
		o.Planned += t.Planned
		o.Backfilled += t.Backfilled
		o.Surcharge += t.Surcharge
		guaranteed[o] += t.Guaranteed
	}
	for _, o := range l.organizations {
		o.Guaranteed = max(o.Guaranteed, guaranteed[o])
		o.sumPast()
		o.sumDebt()
	}
}

// ByName orders accounts by name.
func ByName(a, b *Account) int { return cmp.Compare(a.Name, b.Name) }

// Organizations returns the accounts of the configured organizations, sorted by name. The caller must not change the slice.
func (l *Ledger) Organizations() []*Account { return l.organizations }

// Parent returns the account of a tenant's organization, or nil.
func (t *Account) Parent() *Account { return t.parent }

// Tenants returns the accounts of an organization's tenants. The caller must not change the slice.
func (t *Account) Tenants() []*Account { return t.tenants }

// Includes reports whether the account is a tenant's own or its organization's.
func (t *Account) Includes(tenant *Account) bool { return t == tenant || t == tenant.parent }

// Top returns the account that competes for the cluster: the organization's, or else the tenant's own.
func (t *Account) Top() *Account {
	if t.parent != nil {
		return t.parent
	}
	return t
}

// AccountAgainst returns the account under which a tenant competes with other: its own if both are in the same
// organization, and otherwise Top.
func (t *Account) AccountAgainst(other *Account) *Account {
	if t.parent == other.parent {
		return t
	}
	return t.Top()
}

// Heavier reports whether a tenant has higher fair-share usage than other, and so goes after it.
func (t *Account) Heavier(other *Account) bool {
	return t.AccountAgainst(other).Usage(0) > other.AccountAgainst(t).Usage(0)
}

// Lead returns how far a tenant's usage exceeds the lowest usage among its organization's tenants with pending gangs.
// It is 0 for the tenant that is next in its organization, and for a tenant without an organization. An
// organization's number of tenants therefore never breaks a tie with another organization.
func (t *Account) Lead() float64 {
	if t.parent == nil {
		return 0
	}
	return t.Usage(0) - t.parent.lightestUsage()
}

func (g *group) lightestUsage() float64 {
	if !g.lightestKnown {
		g.lightest = math.MaxFloat64
		g.lightestKnown = true
		for _, t := range g.tenants {
			if t.Waiting > 0 {
				g.lightest = min(g.lightest, t.Usage(0))
			}
		}
	}
	return g.lightest
}

func (t *Account) sumPast() {
	t.Past = 0
	t.lightestKnown = false
	for _, tenant := range t.tenants {
		t.Past += tenant.Past
	}
}

// AddWaiting changes the number of pending gangs of a tenant and its organization.
func (t *Account) AddWaiting(gangs int) {
	for a := t; a != nil; a = a.parent {
		a.Waiting += gangs
		a.lightestKnown = false
	}
}

// AddRunning changes the GPUs that a tenant and its organization hold.
func (t *Account) AddRunning(gpus int) {
	for a := t; a != nil; a = a.parent {
		a.Running += gpus
		a.lightestKnown = false
	}
}

// AddSurcharge changes the surcharge of a tenant and its organization.
func (t *Account) AddSurcharge(gpus int) {
	for a := t; a != nil; a = a.parent {
		a.Surcharge += gpus
		a.lightestKnown = false
	}
}

// AddPlanned changes the GPUs that plans hold for a tenant and its organization.
func (t *Account) AddPlanned(gpus int) {
	for a := t; a != nil; a = a.parent {
		a.Planned += gpus
	}
}

// AddBackfilled changes the backfilled GPUs of a tenant and its organization.
func (t *Account) AddBackfilled(gpus int) {
	for a := t; a != nil; a = a.parent {
		a.Backfilled += gpus
	}
}

// SetPast replaces a tenant's decayed use.
func (t *Account) SetPast(gpus float64) {
	t.Past = gpus
	if t.parent != nil {
		t.parent.sumPast()
	}
}
