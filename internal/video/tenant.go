package video

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/tidwall/btree"
	"golang.org/x/time/rate"

	"github.com/gangd/gangd/internal/gang"
)

// Limits holds one tenant's limits. A zero number means no limit.
type Limits struct {
	// PerMinute limits the rate of new videos. It is also the burst size.
	PerMinute int
	// Live limits the unfinished videos. Active limits how many of them are processed at a time; the rest stay queued.
	Live, Active int
	// GPUSeconds and Spend are limits per UTC day.
	GPUSeconds int64
	Spend      Money
	// ChooseVersion lets requests name a version of a model. It is omitted from JSON if unset, so that a configuration
	// without it has the same digest as in release 0.5.
	ChooseVersion bool `json:",omitempty"`
}

// Usage is a tenant's usage on one UTC day. A video and its cost count on the day on which it ended.
type Usage struct {
	Version int    `json:"v"`
	Tenant  string `json:"tenant"`
	Day     string `json:"day"`
	// Videos counts the videos that succeeded, and Unsuccessful those that ended in another state.
	Videos       int `json:"videos"`
	Unsuccessful int `json:"others,omitempty"`
	// GPUMillis is the time for which GPUs were held, including failed attempts. It is not billed.
	GPUMillis int64 `json:"gpu_ms"`
	Cost      Money `json:"cost"`
}

// Add adds the counts and amounts of other to u.
func (u *Usage) Add(other Usage) {
	u.Videos += other.Videos
	u.Unsuccessful += other.Unsuccessful
	u.GPUMillis += other.GPUMillis
	u.Cost += other.Cost
}

func usageKey(tenant, day string) string { return UsagePrefix + tenant + "/" + day }

// DayOf returns the UTC date of t, in the format of Usage.Day.
func DayOf(t time.Time) string { return t.UTC().Format(time.DateOnly) }

// DecodeUsage decodes and validates a stored usage record.
func DecodeUsage(key string, value []byte) (*Usage, error) {
	u := new(Usage)
	return u, gang.Decode(key, value, u, func(key string) error {
		_, err := time.Parse(time.DateOnly, u.Day)
		switch {
		case err != nil:
			return err
		case usageKey(u.Tenant, u.Day) != key:
			return fmt.Errorf("record belongs to tenant %q on %s", u.Tenant, u.Day)
		case u.Videos < 0 || u.Unsuccessful < 0 || u.GPUMillis < 0 || u.Cost < 0:
			return errors.New("usage must not be negative")
		}
		return nil
	})
}

// tenant holds the state machine's indexes, counters and webhook state for one tenant.
//
// Invariant: liveCount, activeCount, reservedCost and reservedMillis are sums over the tenant's unfinished videos. Code
// that changes a term of those sums calls countLive before and after.
type tenant struct {
	refusals refusals

	name   string
	limits Limits
	bucket *rate.Limiter // nil if there is no rate limit
	// videos holds the tenant's videos that are in Consul, keyed by Seq, and queued holds the queued ones. liveCount
	// counts the unfinished videos. activeCount counts the unfinished videos that are not queued.
	videos, queued         btree.Map[uint64, *entry]
	liveCount, activeCount int
	// gangless holds the unfinished videos whose gang has not been submitted yet, and submitted holds the others.
	gangless, submitted btree.Map[uint64, *entry]
	// reservedCost is the price of the unfinished videos, and reservedMillis is the GPU time that they are still
	// expected to use.
	reservedCost   Money
	reservedMillis int64
	days           map[string]*usage
	// endpoints holds the registered endpoints. perRequestEndpoints counts the others, which share perRequestQueue.
	endpoints           []*endpoint
	perRequestEndpoints int
	perRequestQueue     sendQueue
	// deliveries holds the deliveries of all of the tenant's endpoints, keyed by Seq.
	deliveries btree.Map[uint64, *delivery]
}

func newTenant(name string, l Limits) *tenant {
	t := &tenant{name: name, limits: l, days: make(map[string]*usage)}
	if l.PerMinute > 0 {
		t.bucket = rate.NewLimiter(rate.Limit(float64(l.PerMinute)/60), l.PerMinute)
	}
	return t
}

// usage is a Usage with the flags needed to write it to Consul.
type usage struct {
	Usage
	dirty, removed bool
}

func (u *usage) dirtyFlag() *bool { return &u.dirty }

func (u *usage) change() gang.Change {
	change := gang.Change{Key: usageKey(u.Tenant, u.Day)}
	if !u.removed {
		change.Value = gang.Encode(&u.Usage)
	}
	return change
}

// usageOn returns the tenant's usage on a day, and creates it if necessary.
func (t *tenant) usageOn(day string) *usage {
	u := t.days[day]
	if u == nil {
		u = &usage{Usage: Usage{Version: gang.SchemaVersion, Tenant: t.name, Day: day}}
		t.days[day] = u
	}
	return u
}

const (
	// usageRetention is how long daily usage is kept. It leaves about a month to bill the previous month.
	usageRetention = 62 * 24 * time.Hour
	// pruneInterval is how often old usage, deliveries and tenants are removed.
	pruneInterval = 10 * time.Minute
)

// prune removes old trials, usage records and deliveries, and tenants that have no state left.
func (m *StateMachine) prune() {
	m.pruneTrials()
	oldestKeptDay := DayOf(m.now.Add(-usageRetention))
	for _, name := range slices.Sorted(maps.Keys(m.tenants)) {
		t := m.tenants[name]
		for _, day := range slices.Sorted(maps.Keys(t.days)) {
			if day < oldestKeptDay {
				t.days[day].removed = true
				m.markDirtyInBulk(t.days[day])
				delete(t.days, day)
			}
		}
		for _, e := range t.endpoints {
			m.pruneOutbox(e)
		}
		if t.videos.Len() == 0 && len(t.days) == 0 && len(t.endpoints) == 0 && t.perRequestEndpoints == 0 && t.allowance(m.now).Reset == 0 {
			delete(m.tenants, name)
		}
	}
}

// LimitError reports that a request exceeds one of its tenant's limits.
type LimitError struct {
	// Quota is set if a quota or budget is used up, so that retrying helps only on the next day or after an increase.
	Quota bool
	// Live is set if the tenant has too many unfinished videos, so that retrying helps as soon as one has ended.
	Live   bool
	Reason string
	// RetryAfter is how long to wait before retrying.
	RetryAfter time.Duration
}

func (e *LimitError) Error() string { return e.Reason }

// admit checks one more video against the tenant's limits. On success, it takes a token from the rate limiter.
func (t *tenant) admit(plan *Plan, now time.Time) error {
	var today Usage
	if u := t.days[DayOf(now)]; u != nil {
		today = u.Usage
	}
	untilTomorrow := now.UTC().Truncate(24 * time.Hour).Add(24 * time.Hour).Sub(now)
	spent := today.Cost + t.reservedCost
	gpuSeconds := float64(today.GPUMillis+t.reservedMillis) / 1000
	switch {
	case t.limits.Live > 0 && t.liveCount >= t.limits.Live:
		return &LimitError{Live: true, Reason: fmt.Sprintf("reached the limit of %d unfinished videos for tenant %s", t.liveCount, t.name), RetryAfter: 5 * time.Second}
	case t.limits.Spend > 0 && spent+plan.Cost > t.limits.Spend:
		return &LimitError{Quota: true, RetryAfter: untilTomorrow, Reason: fmt.Sprintf("the video costs %s; the daily budget is %s for tenant %s, of which %s is spent or reserved", plan.Cost, t.limits.Spend, t.name, spent)}
	case t.limits.GPUSeconds > 0 && gpuSeconds+plan.GPUSeconds() > float64(t.limits.GPUSeconds):
		return &LimitError{Quota: true, RetryAfter: untilTomorrow, Reason: fmt.Sprintf("the video needs %.0f GPU-seconds; the daily quota is %d for tenant %s, of which %.0f are used or reserved", plan.GPUSeconds(), t.limits.GPUSeconds, t.name, gpuSeconds)}
	case t.bucket != nil && !t.bucket.AllowN(now, 1):
		return &LimitError{Reason: fmt.Sprintf("tenant %s has reached its rate limit of %d videos per minute", t.name, t.limits.PerMinute), RetryAfter: time.Duration(float64(time.Minute) / float64(t.limits.PerMinute))}
	}
	return nil
}

// Allowance is the state of a tenant's rate limit.
type Allowance struct {
	// Limit is the number of requests per minute, or 0 if unlimited. Left is the number available now.
	Limit, Left int
	// Reset is the time until the full limit is available again.
	Reset time.Duration
}

func (t *tenant) allowance(now time.Time) Allowance {
	if t.bucket == nil {
		return Allowance{}
	}
	tokens := max(0, t.bucket.TokensAt(now))
	return Allowance{
		Limit: t.limits.PerMinute, Left: int(tokens),
		Reset: time.Duration(math.Ceil((float64(t.limits.PerMinute)-tokens)/float64(t.bucket.Limit()))) * time.Second,
	}
}
