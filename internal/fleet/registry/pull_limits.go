package registry

import (
	"fmt"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/time/rate"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

const (
	// minLookupsPerMinute is the lowest rate limit. It lets one submission name as many images as the highest
	// max_images allows.
	minLookupsPerMinute = 300
	// refusalTTL is how long the refusal of an import is cached.
	refusalTTL = 5 * time.Minute
	// maxUnverified is how many times an image may fail verification before it is refused.
	maxUnverified = 3
	// maxPullRecords is the size of each of the two caches in pullLimits.
	maxPullRecords = 4096
)

// pullLimits limits the work that failing pulls cause. The submissions_per_minute limit does not count them.
type pullLimits struct {
	lookups  *lru.Cache[lookupKey, *rate.Limiter]
	refusals *lru.Cache[refusalKey, refusal]
}

// Both keys include the policy, so that a change of policy takes effect immediately.
type (
	lookupKey struct {
		tenant    string
		perMinute int
	}
	refusalKey struct{ tenant, digest, policy string }
)

type refusal struct {
	err        error
	until      time.Time
	unverified int
}

func newPullLimits() pullLimits {
	lookups, _ := lru.New[lookupKey, *rate.Limiter](maxPullRecords) // fails only for a size below 1
	refusals, _ := lru.New[refusalKey, refusal](maxPullRecords)
	return pullLimits{lookups, refusals}
}

// chargeLookup counts the resolution of one reference against a tenant's rate limit.
func (p pullLimits) chargeLookup(now time.Time, tenant string, submissionsPerMinute int) error {
	perMinute := max(minLookupsPerMinute, submissionsPerMinute)
	key := lookupKey{tenant, perMinute}
	bucket := rate.NewLimiter(rate.Limit(perMinute)/60, perMinute)
	if existing, found, _ := p.lookups.PeekOrAdd(key, bucket); found {
		bucket = existing
	}
	if bucket.AllowN(now, 1) {
		return nil
	}
	return &gang.RateLimitError{
		Reason: fmt.Sprintf("tenant %q has reached its limit of %d image lookups per minute; retry later, name a stored image by its digest, or %s",
			tenant, perMinute, policy.Remedy("submissions_per_minute", "tenant", tenant)),
		RetryAfter: time.Second,
	}
}

func refusalKeyOf(pull catalog.Pull, digest string) refusalKey {
	return refusalKey{pull.Tenant, digest, fmt.Sprint(pull.Policy)}
}

// cacheRefusal caches the reason why a resolved image cannot be imported.
func (p pullLimits) cacheRefusal(now time.Time, pull catalog.Pull, digest string, err error) {
	p.refusals.Add(refusalKeyOf(pull, digest), refusal{err: err, until: now.Add(refusalTTL)})
}

// countUnverified counts a verification failure. It turns repeated failures into a refusal, because videos and Nomad
// jobs retry all other errors.
func (p pullLimits) countUnverified(now time.Time, pull catalog.Pull, digest string, err error) error {
	key := refusalKeyOf(pull, digest)
	if r, _ := p.refusals.Get(key); r.unverified+1 < maxUnverified {
		p.refusals.Add(key, refusal{unverified: r.unverified + 1})
		return err
	}
	err = gang.RefuseField("image", "import %s: %v (%d attempts)", pull.Ref, err, maxUnverified)
	p.cacheRefusal(now, pull, digest, err)
	return err
}

// cachedRefusal returns the recent refusal of a resolved image, if there is one.
func (p pullLimits) cachedRefusal(now time.Time, pull catalog.Pull, digest string) error {
	if r, found := p.refusals.Get(refusalKeyOf(pull, digest)); found && now.Before(r.until) {
		return r.err
	}
	return nil
}
