package coordinator

import (
	"fmt"
	"maps"
	"time"

	"golang.org/x/time/rate"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// submissionRates holds a token bucket for each tenant that has submitted recently. The buckets are not stored, so a
// new leader starts with full ones.
type submissionRates map[string]*rate.Limiter

// check refuses a submission that exceeds the rate of one of its tenants.
func (r submissionRates) check(rules policy.Rules, specs []gang.Spec, now time.Time) error {
	for i := range specs {
		if bucket := r.bucket(rules, &specs[i]); bucket != nil && bucket.TokensAt(now) < 1 {
			return &gang.RateLimitError{
				Reason: fmt.Sprintf("tenant %q has reached its limit of %d submissions per minute; retry later, or %s",
					specs[i].Tenant, bucket.Burst(), policy.Remedy("submissions_per_minute", "tenant", specs[i].Tenant)),
				RetryAfter: time.Duration((1 - bucket.TokensAt(now)) / float64(bucket.Limit()) * float64(time.Second)),
			}
		}
	}
	return nil
}

// count takes one token from each tenant of an accepted submission.
func (r submissionRates) count(rules policy.Rules, specs []gang.Spec, now time.Time) {
	counted := make(map[*rate.Limiter]bool)
	for i := range specs {
		if bucket := r.bucket(rules, &specs[i]); bucket != nil && !counted[bucket] {
			counted[bucket] = true
			bucket.AllowN(now, 1)
		}
	}
}

// bucket returns the token bucket of a gang's tenant, or nil if no limit applies. A changed limit gets a new bucket.
func (r submissionRates) bucket(rules policy.Rules, s *gang.Spec) *rate.Limiter {
	perMinute := rules.Tenant(s.Tenant).SubmissionsPerMinute
	if perMinute == 0 || !policy.Governs(s) {
		return nil
	}
	if bucket := r[s.Tenant]; bucket == nil || bucket.Burst() != perMinute {
		r[s.Tenant] = rate.NewLimiter(rate.Limit(perMinute)/60, perMinute)
	}
	return r[s.Tenant]
}

// expire drops the buckets that are full again.
func (r submissionRates) expire(now time.Time) {
	maps.DeleteFunc(r, func(_ string, bucket *rate.Limiter) bool { return bucket.TokensAt(now) >= float64(bucket.Burst()) })
}
