package fairshare

import "math"

// Guarantee returns the number of GPUs that the account is guaranteed now. It is less than the configured number
// while the cluster has fewer healthy GPUs than all guarantees together.
func (t *Account) Guarantee() int { return t.guarantee }

// Covers reports whether the account's own guarantee covers gpus additional GPUs.
func (t *Account) Covers(gpus int) bool {
	return t.guarantee > 0 && t.Running+t.Planned+gpus <= t.guarantee
}

// SetCapacity sets the number of healthy GPUs.
func (l *Ledger) SetCapacity(gpus int) {
	changesGuarantees := gpus != l.capacity && min(gpus, l.capacity) < l.guaranteed
	l.capacity = gpus
	if changesGuarantees {
		l.scaleGuarantees()
	}
}

// scaleGuarantees shrinks all guarantees in proportion until they fit the capacity. It rounds to the nearest
// GPU, so that one failed GPU does not take every tenant below the size of its gangs.
func (l *Ledger) scaleGuarantees() {
	l.guaranteed = 0
	for _, t := range l.tenants {
		if t.parent == nil {
			l.guaranteed += t.Guaranteed
		}
	}
	for _, o := range l.organizations {
		l.guaranteed += o.Guaranteed
	}
	factor := min(1, float64(l.capacity)/float64(max(1, l.guaranteed)))
	scale := func(a *Account) { a.guarantee = int(math.Round(factor * float64(a.Guaranteed))) }
	for _, t := range l.tenants {
		scale(t)
	}
	for _, o := range l.organizations {
		scale(o)
	}
}
