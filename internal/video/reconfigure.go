package video

import (
	"maps"
	"math"
	"slices"
	"time"
)

// Reconfigure replaces the configuration. Accepted videos keep their plans and prices,
// and count against the new limits.
type Reconfigure struct{ Config Config }

func (Reconfigure) input() {}

func (m *StateMachine) reconfigure(in Reconfigure) {
	m.cfg = in.Config
	for _, name := range slices.Sorted(maps.Keys(m.tenants)) {
		t := m.tenants[name]
		t.adoptLimits(m.blankTenant(name), m.now)
		m.tenantsToAdmit = append(m.tenantsToAdmit, t) // a higher limit may admit queued videos
	}
}

// adoptLimits copies the limits of fresh, a blank tenant with the new configuration. Recent requests count against
// the new rate limit, so that a reload does not refill the token bucket.
func (t *tenant) adoptLimits(fresh *tenant, now time.Time) {
	if fresh.limits.PerMinute != t.limits.PerMinute {
		if t.bucket != nil && fresh.bucket != nil {
			used := t.limits.PerMinute - int(math.Floor(t.bucket.TokensAt(now)))
			fresh.bucket.AllowN(now, min(used, fresh.limits.PerMinute))
		}
		t.bucket = fresh.bucket
	}
	t.limits = fresh.limits
}
