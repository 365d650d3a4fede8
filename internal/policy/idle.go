package policy

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// IdleTimeout is how long a gang may leave its GPUs idle, with the setting that it comes from.
type IdleTimeout struct {
	// After is the timeout, or 0 for no limit.
	After time.Duration
	// block and name identify the operator's setting. They are empty for the gang's own setting.
	block, name string
}

// String returns the duration and the name of the setting.
func (t IdleTimeout) String() string {
	if t.block == "" {
		return fmt.Sprintf("%s (the gang's idle_timeout)", t.After)
	}
	return fmt.Sprintf("%s (%s)", t.After, Remedy("idle_timeout", t.block, t.name))
}

// shorter returns the shorter of two timeouts. A timeout of 0 means no limit.
func (t IdleTimeout) shorter(o IdleTimeout) IdleTimeout {
	if t.After == 0 || o.After > 0 && o.After < t.After {
		return o
	}
	return t
}

// IdleLimit returns the shorter idle_timeout of a gang's tier and tenant.
func (r Rules) IdleLimit(s *gang.Spec) IdleTimeout {
	if !Governs(s) {
		return IdleTimeout{}
	}
	return IdleTimeout{r.Tiers[s.Tier].IdleTimeout, "tier", s.Tier}.shorter(IdleTimeout{r.Tenant(s.Tenant).IdleTimeout, "tenant", s.Tenant})
}

// IdleTimeout returns the timeout that is in effect for a gang. The timeout is not stored when the gang is accepted,
// so a new limit also applies to running gangs.
func (r Rules) IdleTimeout(s *gang.Spec) IdleTimeout {
	return r.IdleLimit(s).shorter(IdleTimeout{After: s.IdleTimeout})
}

func (r Rules) checkIdleTimeout(s *gang.Spec) error {
	if limit := r.IdleLimit(s); limit.After > 0 && s.IdleTimeout > limit.After {
		return OverLimit.Refuse("idle_timeout", "%s exceeds the limit of %s", s.IdleTimeout, limit)
	}
	return nil
}
