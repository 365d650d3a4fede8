package ganginfo

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// UsageQuery selects and groups GPU time.
type UsageQuery struct {
	// Filter selects a tenant, tier and model. An empty field matches everything.
	Filter gang.UsageKey
	// Organization selects the tenants that currently belong to this organization. OrganizationOf names a tenant, and
	// selects that tenant and the other tenants of its organization.
	Organization, OrganizationOf string
	// From (inclusive) and Until (exclusive) are UTC midnights; zero leaves that end open.
	From, Until time.Time
	// Period is "day", "week" or "month". Any other value sums the whole range.
	Period                                                 string
	ByOrganization, ByTenant, ByTier, ByModel, BySubmitter bool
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

// SelectsAllGangs reports whether the query has no filter other than its range.
func (q *UsageQuery) SelectsAllGangs() bool {
	return q.Filter == gang.UsageKey{} && q.Organization == "" && q.OrganizationOf == ""
}

// UndatedPeriod labels charges for which only the tenant is known.
const UndatedPeriod = "undated"

// UsageTotals is an amount of GPU time that gangs have held, and how they spent it.
type UsageTotals struct {
	GPUMillis int64
	// UnchargedMillis is the part of GPUMillis whose attempts still hold their GPUs.
	UnchargedMillis int64
	// WorkMillis is the part of GPUMillis within a gang.Work, and LoadingMillis the part outside it. The two add up to
	// less than GPUMillis if it includes time that an earlier release charged.
	WorkMillis, LoadingMillis int64
	// LostMillis is the part of WorkMillis that has to be repeated.
	LostMillis int64
	// CostMicros is in millionths of the currency of the node prices.
	CostMicros  int64
	Utilization gang.Utilization
}

// Add adds other to t.
func (t *UsageTotals) Add(other UsageTotals) {
	t.GPUMillis += other.GPUMillis
	t.UnchargedMillis += other.UnchargedMillis
	t.WorkMillis += other.WorkMillis
	t.LoadingMillis += other.LoadingMillis
	t.LostMillis += other.LostMillis
	t.CostMicros += other.CostMicros
	t.Utilization = t.Utilization.Plus(other.Utilization)
}

// UsageRow is one group of a report. A key is empty if the report is not grouped by it.
type UsageRow struct {
	Period string
	// Organization is also set in a tenant's row, if the tenant belongs to one.
	Organization string
	gang.UsageKey
	UsageTotals
}

// UnusedRow is the GPU time of one period that no gang held.
type UnusedRow struct {
	Period                        string
	IdleMillis, UnavailableMillis int64
}

// UsageReport answers a UsageQuery.
type UsageReport struct {
	// From and Until are the range that the report covers. From is not before the first day that the ledger retains.
	From, Until time.Time
	Rows        []UsageRow
	// OmittedMillis is undated GPU time, which a filter by date, tier or model cannot select.
	OmittedMillis int64
	// Unused completes Rows to the cluster's capacity, which is known from CapacityFrom on. Both are zero unless the
	// query selects all gangs.
	Unused       []UnusedRow
	CapacityFrom time.Time
}
