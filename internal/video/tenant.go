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

// Limits are what one tenant may have; 0 leaves a thing unlimited.
type Limits struct {
	// PerMinute is how many videos it may ask for, over time; as many at once.
	PerMinute int
	// Live videos are not done yet; of them so many are in the works, while the others wait.
	Live, Active int
	// GPUSeconds and Spend are a day's, by UTC.
	GPUSeconds int64
	Spend      Money
}

// Usage is what a tenant used on one day, by UTC: each video on the day on which it ended.
type Usage struct {
	Version int    `json:"v"`
	Tenant  string `json:"tenant"`
	Day     string `json:"day"`
	// Videos succeeded; the others did not.
	Videos int `json:"videos"`
	Others int `json:"others,omitempty"`
	// GPUMillis is the time that GPUs were held, also for attempts that failed; nobody pays for it.
	GPUMillis int64 `json:"gpu_ms"`
	Cost      Money `json:"cost"`
}

func usageKey(tenant, day string) string { return UsagePrefix + tenant + "/" + day }

// DayOf is the day of a Usage.
func DayOf(t time.Time) string { return t.UTC().Format(time.DateOnly) }

// DecodeUsage reads what a tenant used on a day.
func DecodeUsage(key string, value []byte) (*Usage, error) {
	u := new(Usage)
	return u, gang.Decode(key, value, u, func(key string) error {
		_, err := time.Parse(time.DateOnly, u.Day)
		switch {
		case err != nil:
			return err
		case usageKey(u.Tenant, u.Day) != key:
			return fmt.Errorf("record belongs to tenant %q on %s", u.Tenant, u.Day)
		case u.Videos < 0 || u.Others < 0 || u.GPUMillis < 0 || u.Cost < 0:
			return errors.New("usage must not be negative")
		}
		return nil
	})
}

// tenant is what the desk knows of one.
type tenant struct {
	refusals refusals

	name   string
	limits Limits
	bucket *rate.Limiter // nil where there is no limit
	// videos are all that the desk has of it, by their Seq; waiting of them are queued. live have not
	// ended, and active are in the works.
	videos, waiting btree.Map[uint64, *entry]
	live, active    int
	// gangless and submitted divide the live videos by whether the scheduler has their gang.
	gangless, submitted btree.Map[uint64, *entry]
	// promised is what the live ones will cost, and will take beyond what they took.
	promised   Money
	promisedMs int64
	days       map[string]*usage
	// endpoints are those that it has registered; once counts the others, which are in one line.
	endpoints []*endpoint
	once      int
	onceLine  line
	// deliveries are all of its, by their Seq.
	deliveries btree.Map[uint64, *delivery]
}

func newTenant(name string, l Limits) *tenant {
	t := &tenant{name: name, limits: l, days: make(map[string]*usage)}
	if l.PerMinute > 0 {
		t.bucket = rate.NewLimiter(rate.Limit(float64(l.PerMinute)/60), l.PerMinute)
	}
	return t
}

// usage is what a tenant used on a day, as it is to be written.
type usage struct {
	Usage
	dirty, gone bool
}

func (u *usage) mark() *bool { return &u.dirty }

func (u *usage) change() gang.Change {
	change := gang.Change{Key: usageKey(u.Tenant, u.Day)}
	if !u.gone {
		change.Value = gang.Encode(&u.Usage)
	}
	return change
}

// on is the tenant's usage of a day.
func (t *tenant) on(day string) *usage {
	u := t.days[day]
	if u == nil {
		u = &usage{Usage: Usage{Version: gang.SchemaVersion, Tenant: t.name, Day: day}}
		t.days[day] = u
	}
	return u
}

const (
	// usageKept is how long it is known what was used on a day: a month's bill can wait for a while.
	usageKept = 62 * 24 * time.Hour
	// tidyEvery is how often is looked for what is there for too long.
	tidyEvery = 10 * time.Minute
)

// tidy forgets what nobody needs any more of tenants: what they used long ago, were told, and those
// of whom nothing is left.
func (d *Desk) tidy() {
	first := DayOf(d.now.Add(-usageKept))
	for _, name := range slices.Sorted(maps.Keys(d.tenants)) {
		t := d.tenants[name]
		for _, day := range slices.Sorted(maps.Keys(t.days)) {
			if day < first {
				t.days[day].gone = true
				d.shed(t.days[day])
				delete(t.days, day)
			}
		}
		for _, e := range t.endpoints {
			d.tidyOutbox(e)
		}
		if t.videos.Len() == 0 && len(t.days) == 0 && len(t.endpoints) == 0 && t.once == 0 && t.allowance(d.now).Reset == 0 {
			delete(d.tenants, name)
		}
	}
}

// LimitError says which limit of its tenant a request meets.
type LimitError struct {
	// Quota: it is used up, and more comes only with the next day, or with another contract.
	Quota  bool
	Reason string
	// After is when it may be tried again.
	After time.Duration
}

func (e *LimitError) Error() string { return e.Reason }

// admit holds one more video against the limits.
func (t *tenant) admit(plan *Plan, now time.Time) error {
	var today Usage
	if u := t.days[DayOf(now)]; u != nil {
		today = u.Usage
	}
	tomorrow := now.UTC().Truncate(24 * time.Hour).Add(24 * time.Hour).Sub(now)
	spent := today.Cost + t.promised
	gpus := float64(today.GPUMillis+t.promisedMs) / 1000
	switch {
	case t.limits.Live > 0 && t.live >= t.limits.Live:
		return &LimitError{Reason: fmt.Sprintf("reached the limit of %d unfinished videos for tenant %s", t.live, t.name), After: 5 * time.Second}
	case t.limits.Spend > 0 && spent+plan.Cost > t.limits.Spend:
		return &LimitError{Quota: true, After: tomorrow, Reason: fmt.Sprintf("the video costs %s; the daily budget is %s for tenant %s, of which %s is spent or reserved", plan.Cost, t.limits.Spend, t.name, spent)}
	case t.limits.GPUSeconds > 0 && gpus+plan.GPUSeconds() > float64(t.limits.GPUSeconds):
		return &LimitError{Quota: true, After: tomorrow, Reason: fmt.Sprintf("the video needs %.0f GPU-seconds; the daily quota is %d for tenant %s, of which %.0f are used or reserved", plan.GPUSeconds(), t.limits.GPUSeconds, t.name, gpus)}
	case t.bucket != nil && !t.bucket.AllowN(now, 1):
		return &LimitError{Reason: fmt.Sprintf("tenant %s has reached its rate limit of %d videos per minute", t.name, t.limits.PerMinute), After: time.Duration(float64(time.Minute) / float64(t.limits.PerMinute))}
	}
	return nil
}

// Allowance is what is left of the limit of requests.
type Allowance struct {
	// Limit is 0 where there is none.
	Limit, Left int
	// Reset is when all of it is there again.
	Reset time.Duration
}

func (t *tenant) allowance(now time.Time) Allowance {
	if t.bucket == nil {
		return Allowance{}
	}
	left := max(0, t.bucket.TokensAt(now))
	return Allowance{
		Limit: t.limits.PerMinute, Left: int(left),
		Reset: time.Duration(math.Ceil((float64(t.limits.PerMinute)-left)/float64(t.bucket.Limit()))) * time.Second,
	}
}
