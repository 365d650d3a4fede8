package fairshare

// Capped reports whether a tenant or its organization has a quota.
func (t *Account) Capped() bool { return t.MaxGPUs > 0 || t.parent != nil && t.parent.MaxGPUs > 0 }

// Excess returns by how much gpus additional GPUs would exceed the account's own quota.
func (t *Account) Excess(gpus int) int {
	if t.MaxGPUs == 0 {
		return 0
	}
	return max(0, t.Running+t.Planned+gpus-t.MaxGPUs)
}

// Allows reports whether the quotas of a tenant and its organization allow gpus additional GPUs.
func (t *Account) Allows(gpus int) bool {
	return t.Excess(gpus) == 0 && (t.parent == nil || t.parent.Excess(gpus) == 0)
}

// Grants tracks how much of each quota is promised to gangs that have not started, in addition to the running GPUs.
// The zero value is empty. A nil account has no quota.
type Grants struct{ gpus map[*Account]int }

// Allowed returns how many of the requested GPUs the quotas of an account and its parent still allow.
func (g *Grants) Allowed(t *Account, gpus int) int {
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

// Grant adds as many of the requested GPUs as the quotas allow, and returns that number.
func (g *Grants) Grant(t *Account, gpus int) int {
	gpus = g.Allowed(t, gpus)
	g.Add(t, gpus)
	return gpus
}
