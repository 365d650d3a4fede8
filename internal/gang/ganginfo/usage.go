package ganginfo

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// UsageQuery selects and groups charged GPU time.
type UsageQuery struct {
	// Filter's empty fields match everything.
	Filter gang.UsageKey
	// Organization selects the tenants that are now in it. OrganizationOf selects a tenant and
	// the others in its organization.
	Organization, OrganizationOf string
	// From (inclusive) and Until (exclusive) are UTC midnights; zero leaves that end open.
	From, Until time.Time
	// Period is "day", "week" or "month". Any other value sums the whole range.
	Period                                    string
	ByOrganization, ByTenant, ByTier, ByModel bool
}

// Matches applies Filter.
func (q *UsageQuery) Matches(k gang.UsageKey) bool {
	f := q.Filter
	return (f.Tenant == "" || f.Tenant == k.Tenant) && (f.Tier == "" || f.Tier == k.Tier) && (f.Model == "" || f.Model == k.Model)
}

// Covers reports whether a time is in the range.
func (q *UsageQuery) Covers(t time.Time) bool {
	return !t.Before(q.From) && (q.Until.IsZero() || t.Before(q.Until))
}

// UndatedPeriod labels charges for which only the tenant is known.
const UndatedPeriod = "undated"

// UsageRow is one group of a report. Keys that it is not grouped by are empty.
type UsageRow struct {
	Period string
	// Organization is set in the rows of its tenants too.
	Organization string
	gang.UsageKey
	GPUMillis int64
	// CostMicros is in millionths of the currency of the node prices.
	CostMicros  int64
	Utilization gang.Utilization
}

// UsageReport answers a UsageQuery.
type UsageReport struct {
	Rows []UsageRow
	// UnchargedMillis is the GPU time of attempts that still hold their GPUs.
	UnchargedMillis int64
	// OmittedMillis is undated GPU time, which a filter by date, tier or model cannot select.
	OmittedMillis int64
}
