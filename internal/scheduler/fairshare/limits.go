package fairshare

// Capped reports whether a tenant or its organization has a quota.
func (t *Account) Capped() bool { return t.MaxGPUs > 0 || t.parent != nil && t.parent.MaxGPUs > 0 }

// Excess is how far so many GPUs more would exceed the account's own quota.
func (t *Account) Excess(gpus int) int {
	if t.MaxGPUs == 0 {
		return 0
	}
	return max(0, t.Running+t.Planned+gpus-t.MaxGPUs)
}

// Allows reports whether the quotas of a tenant and its organization have room for so many GPUs more.
func (t *Account) Allows(gpus int) bool {
	return t.Excess(gpus) == 0 && (t.parent == nil || t.parent.Excess(gpus) == 0)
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
