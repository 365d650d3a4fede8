package ganginfo

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// UsageQuery selects and groups charged GPU time.
type UsageQuery struct {
	// Filter selects a tenant, tier and model. An empty field matches everything.
	Filter gang.UsageKey
	// Organization selects the tenants that currently belong to this organization. OrganizationOf names a tenant, and
	// selects that tenant and the other tenants of its organization.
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

// UsageRow is one group of a report. A key is empty if the report is not grouped by it.
type UsageRow struct {
	Period string
	// Organization is also set in a tenant's row, if the tenant belongs to one.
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
