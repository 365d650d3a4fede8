package gang

import (
	"cmp"
	"errors"
	"time"
)

// Update changes a gang's specification. A nil or empty field changes nothing.
type Update struct {
	Tier             string
	MaxRun, Estimate *time.Duration
}

// Apply returns a changed copy of a specification. If the tier changes, the old tier's default max_run is removed.
func (u Update) Apply(s Spec) Spec {
	if s.DefaultMaxRun && (u.MaxRun != nil || u.Tier != "" && u.Tier != s.Tier) {
		s.MaxRun = 0
		s.DefaultMaxRun = false
	}
	if u.Estimate != nil {
		s.Estimate = *u.Estimate
		s.LearnedEstimate = false
	}
	s.Tier = cmp.Or(u.Tier, s.Tier)
	s.MaxRun = *cmp.Or(u.MaxRun, &s.MaxRun)
	return s
}

// Actor says who requested a change.
type Actor string

// The actors. Without authentication, everyone is an operator.
const (
	ByTenant   Actor = "tenant"
	ByOperator Actor = "operator"
)

// ErrOperatorHold is wrapped when a tenant tries to release an operator's hold.
var ErrOperatorHold = errors.New("it is held by an operator, and only an operator can release it")

// RateLimitError refuses a submission that exceeds its tenant's rate.
type RateLimitError struct {
	Reason     string
	RetryAfter time.Duration
}

func (e *RateLimitError) Error() string { return e.Reason }
