package fairshare

import (
	"maps"
	"math"
	"slices"
	"time"
)

// Usage alone divides a cluster well among narrow, short gangs. Wide or long gangs must take turns, and a turn can be
// longer than any half-life. Each tenant therefore has a debt: the GPU time that it held beyond its share while it
// competed with others. The debt adds a bias to the tenant's usage until it is repaid. The bias is at most twice the
// tenant's widest gang, so it only corrects for rounding shares to whole gangs.
const (
	// Each of these durations stands for a debt: the duration times the GPUs of the tenant's widest gang. A debt of
	// turn adds that gang's GPUs to the usage. A debt below negligibleDebt has no effect, and no debt exceeds
	// maxDebt.
	turn           = 2 * time.Hour
	negligibleDebt = 15 * time.Minute
	maxDebt        = 14 * 24 * time.Hour
	// lastingDebt, times the tenant's widest gang, is a debt too large to result from taking turns.
	lastingDebt = 24 * time.Hour
	// A negative debt lowers a tenant's usage at most to the fraction leastUsage, so that the tenant stays behind a new one.
	leastUsage = 0.01
)

// Debt is the GPU time that a tenant has used beyond its share.
type Debt struct {
	// GPUSeconds is negative if the tenant has used less than its share.
	GPUSeconds float64 `json:"gpu_seconds,omitempty"`
	// Width is the size of the tenant's widest gang when it last competed, in GPUs. It expires with the debt.
	Width int `json:"width,omitempty"`
	// Grace is how much longer an idle tenant counts as taking turns with the other tenants of its organization. Its
	// debt may not decay during that time (see suspension).
	Grace time.Duration `json:"grace_ns,omitempty"`
}

func (d Debt) bias() float64 {
	width := float64(d.Width)
	beyond := max(0, math.Abs(d.GPUSeconds)-width*negligibleDebt.Seconds())
	return math.Copysign(min(beyond/turn.Seconds(), 2*width), d.GPUSeconds)
}

// Debt returns an account's debt. An organization's is the sum of its tenants'.
func (t *Account) Debt() Debt { return t.debt }

// Bias returns the number of GPUs that the account's debt adds to its usage.
func (t *Account) Bias() float64 { return t.bias }

// SetDebt replaces a tenant's debt.
func (t *Account) SetDebt(d Debt) {
	t.debt = d
	t.bias = d.bias()
	if t.parent != nil {
		t.parent.sumDebt()
	}
}

func (t *Account) sumDebt() {
	t.debt = Debt{}
	t.lightestKnown = false
	for _, tenant := range t.tenants {
		t.debt = Debt{GPUSeconds: t.debt.GPUSeconds + tenant.debt.GPUSeconds, Width: max(t.debt.Width, tenant.debt.Width)}
	}
	t.bias = t.debt.bias()
}

// Stake is what a tenant holds and requests in one tier, and its widest gang there, all in GPUs.
type Stake struct{ Held, Requested, Width int }

// Contest holds what each tenant holds and requests in a tier that has blocked gangs.
type Contest map[*Account]Stake

// Add adds s to a tenant's stake.
func (c Contest) Add(t *Account, s Stake) {
	old := c[t]
	c[t] = Stake{old.Held + s.Held, old.Requested + s.Requested, max(old.Width, s.Width)}
}

// Held returns the number of GPUs that a tenant or an organization holds.
func (c Contest) Held(a *Account) (gpus int) {
	for _, tenant := range a.tenants {
		gpus += c[tenant].Held
	}
	return gpus + c[a].Held
}

// Shares returns the fair share of each tenant and organization. It divides the GPUs that they hold, plus the free GPUs.
func (c Contest) Shares(free int) map[*Account]float64 {
	tenants := slices.SortedFunc(maps.Keys(c), ByName)
	demands := make([]float64, len(tenants))
	gpus := free
	for i, t := range tenants {
		demands[i] = float64(c[t].Held + c[t].Requested)
		gpus += c[t].Held
	}
	shares := make(map[*Account]float64)
	Divide(tenants, demands, float64(gpus), shares)
	return shares
}

// excess returns how many GPUs each tenant holds beyond its share. The free GPUs are those that no tenant can use, so
// all shares are scaled down to add up to the held GPUs. GPUs within a guarantee never count as excess.
func (c Contest) excess(free int) map[*Account]float64 {
	for tenants := slices.SortedFunc(maps.Keys(c), ByName); len(tenants) > 1; {
		demands := make([]float64, len(tenants))
		held := 0.0
		total := 0.0
		for i, t := range tenants {
			demands[i] = float64(c[t].Held + c[t].Requested)
			held += float64(c[t].Held)
		}
		shares := Divide(tenants, demands, held+float64(free), make(map[*Account]float64))
		for _, share := range shares {
			total += share
		}
		out := make(map[*Account]float64)
		for i, t := range tenants {
			out[t] = float64(c[t].Held) - shares[i]*held/max(1, total)
		}
		tenants = slices.DeleteFunc(tenants, func(t *Account) bool { return out[t] > 0 && (t.Covers(0) || c.fillsGaps(t)) })
		if len(tenants) == len(out) {
			for t := range c {
				if _, in := out[t]; !in && !t.Covers(0) {
					out[t] = 0
				}
			}
			return out
		}
	}
	return nil
}

// fillsGaps reports whether a tenant stays above its share only by running in the gaps between the wider gangs of
// several other tenants. Such a tenant can never repay its debt. If it counted, the other tenants' debts would all
// grow negative, which would hide what they owe each other.
func (c Contest) fillsGaps(t *Account) bool {
	if t.debt.GPUSeconds < float64(c[t].Width)*lastingDebt.Seconds() {
		return false
	}
	wider := 0
	for _, s := range c {
		if s.Width > c[t].Width {
			wider++
		}
	}
	return wider > 1
}

// Settle updates the debts for an elapsed time during which the contests and the number of free GPUs were constant.
// If a tenant competed with no other, its debt decays like past usage, unless the decay is suspended.
func (l *Ledger) Settle(elapsed time.Duration, free int, contests []Contest) {
	if l.halfLife == 0 {
		return
	}
	added := make(map[*Account]Debt)
	widest := make(map[*Account]int) // each organization's widest gang that competed with tenants outside it
	for _, c := range contests {
		sides := make(map[*Account]int)
		for t, gpus := range c.excess(free) {
			added[t] = Debt{GPUSeconds: added[t].GPUSeconds + gpus*elapsed.Seconds(), Width: max(added[t].Width, c[t].Width)}
			sides[t.Top()] = max(sides[t.Top()], widest[t.Top()], c[t].Width)
		}
		if len(sides) > 1 {
			maps.Copy(widest, sides)
		}
	}
	for _, t := range l.tenants {
		if d, competed := added[t]; competed {
			limit := float64(d.Width) * maxDebt.Seconds()
			t.debt = Debt{GPUSeconds: max(-limit, min(t.debt.GPUSeconds+d.GPUSeconds, limit)), Width: d.Width}
			if t.parent != nil {
				t.debt.Grace = turn
			}
		} else {
			t.debt.GPUSeconds *= l.decayFactor(elapsed - min(elapsed, t.debt.suspension(widest[t.Top()])))
			t.debt.Grace = max(0, t.debt.Grace-elapsed)
			if t.debt.Grace == 0 && t.debt.bias() == 0 {
				t.debt.Width = 0 // Otherwise the width would scale the organization's bias forever.
			}
		}
		t.bias = t.debt.bias()
	}
	for _, o := range l.organizations {
		o.sumDebt()
	}
}

// suspension returns for how long an idle tenant's debt does not decay. That applies while other tenants of its
// organization compete with outside tenants, with gangs of up to width GPUs.
//
// Without the suspension, the organization's debt would change whenever its tenants took turns. The other tenants
// have to offset the suspended debt, so the suspension is limited in time, and does not apply to a large debt.
func (d Debt) suspension(width int) time.Duration {
	if math.Abs(d.GPUSeconds) > float64(width)*lastingDebt.Seconds() {
		return 0
	}
	return d.Grace
}
