package fairshare

// Covers reports whether the account's own guarantee has room for so many GPUs more.
func (t *Account) Covers(gpus int) bool {
	return t.Guaranteed > 0 && t.Running+t.Planned+gpus <= t.Guaranteed
}

// Capped reports whether a tenant or its organization has a quota.
func (t *Account) Capped() bool { return t.MaxGPUs > 0 || t.parent != nil && t.parent.MaxGPUs > 0 }

// Exceeded returns the account whose quota has no room for so many GPUs more of a tenant, or nil.
func (t *Account) Exceeded(gpus int) *Account {
	for a := t; a != nil; a = a.parent {
		if a.Excess(t, gpus) > 0 {
			return a
		}
	}
	return nil
}

// Excess is how far so many GPUs more of a tenant would exceed the account's own quota.
func (t *Account) Excess(tenant *Account, gpus int) int {
	if t.MaxGPUs == 0 {
		return 0
	}
	return max(0, t.Running+t.Planned+t.heldFrom(tenant, gpus)+gpus-t.MaxGPUs)
}

// HoldQuota keeps GPUs of an organization's quota for one tenant, which may be nil, in place of
// any earlier hold. It reports whether that is a change.
func (t *Account) HoldQuota(tenant *Account, gpus int) (changed bool) {
	changed = t.heldFor != tenant || t.heldGPUs != gpus
	t.heldFor, t.heldGPUs = tenant, gpus
	return changed
}

// heldFrom is the part of an organization's quota that a tenant's gang of so many GPUs may not use.
// A hold that exceeds the guarantee may last indefinitely, so it does not apply within the guarantee.
func (t *Account) heldFrom(tenant *Account, gpus int) int {
	if t.heldFor == tenant || t.heldGPUs > t.Guaranteed && t.Covers(gpus) {
		return 0
	}
	return t.heldGPUs
}

// Grants counts GPUs against quotas, beside those that run, for gangs that have not started.
// The zero value has granted none. A nil account has no quota.
type Grants struct{ gpus map[*Account]int }

// Room is how many of so many GPUs the quotas of an account and its parent still allow.
func (g *Grants) Room(t *Account, gpus int) int {
	for a := t; a != nil; a = a.parent {
		if a.MaxGPUs > 0 {
			gpus = max(0, min(gpus, a.MaxGPUs-a.Running-g.gpus[a]))
		}
	}
	return gpus
}

// Add counts GPUs against the quotas of an account and its parent.
func (g *Grants) Add(t *Account, gpus int) {
	for a := t; a != nil; a = a.parent {
		if a.MaxGPUs == 0 {
			continue
		}
		if g.gpus == nil {
			g.gpus = make(map[*Account]int)
		}
		g.gpus[a] += gpus
	}
}

// Take adds and returns the Room for so many GPUs.
func (g *Grants) Take(t *Account, gpus int) int {
	gpus = g.Room(t, gpus)
	g.Add(t, gpus)
	return gpus
}
