package ledger

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const maxReportRows = 100_000

// Snapshot is a consistent view of the ledger that any goroutine may read.
type Snapshot struct {
	totals        map[string]int64
	months        []*Month
	uncharged     []Use
	organizations map[string]string // keyed by tenant
}

// Snapshot returns a snapshot, which costs one pointer copy per record. uncharged is the use that is still in progress.
func (l *Ledger) Snapshot(uncharged []Use) Snapshot {
	return Snapshot{totals: l.Totals(), months: l.history.months.Unordered(), uncharged: uncharged}
}

// WithOrganizations attributes all charges of each tenant to an organization.
func (s Snapshot) WithOrganizations(byTenant map[string]string) Snapshot {
	s.organizations = byTenant
	return s
}

// Report groups the charges. Any amount by which an account exceeds its months is reported as undated, so an
// unfiltered report adds up to the accounts.
func (s Snapshot) Report(q ganginfo.UsageQuery) (out ganginfo.UsageReport, err error) {
	groups := grouping{q, s.organizations, make(map[group]ganginfo.UsageRow)}
	undated := maps.Clone(s.totals)
	for _, m := range s.months {
		undated[m.Tenant] -= groups.addMonth(m)
		if len(groups.rows) > maxReportRows {
			return out, gang.Refuse("the report has more than %d rows: choose fewer days, a longer period or fewer columns", maxReportRows)
		}
	}
	for tenant, millis := range undated {
		switch key := (gang.UsageKey{Tenant: tenant}); {
		case millis == 0, !groups.includes(tenant):
		case q.Matches(key) && q.From.IsZero() && q.Until.IsZero():
			groups.add(ganginfo.UndatedPeriod, key, millis, 0, gang.Utilization{})
		default:
			out.OmittedMillis += millis
		}
	}
	for _, u := range s.uncharged {
		for date, millis := range u.days() {
			if groups.includes(u.Tenant) && q.Matches(u.UsageKey) && q.Covers(date) {
				out.UnchargedMillis += millis
			}
		}
	}
	out.Rows = slices.SortedFunc(maps.Values(groups.rows), func(a, b ganginfo.UsageRow) int {
		return cmp.Or(cmp.Compare(a.Period, b.Period), cmp.Compare(a.Organization, b.Organization),
			cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Tier, b.Tier), cmp.Compare(a.Model, b.Model))
	})
	return out, nil
}

type grouping struct {
	ganginfo.UsageQuery
	organizations map[string]string
	rows          map[group]ganginfo.UsageRow
}

type group struct {
	period, organization string
	key                  gang.UsageKey
}

// includes applies the filters that select tenants.
func (g *grouping) includes(tenant string) bool {
	org := g.organizations[tenant]
	return (g.Filter.Tenant == "" || g.Filter.Tenant == tenant) && (g.Organization == "" || g.Organization == org) &&
		(g.OrganizationOf == "" || g.OrganizationOf == tenant || org != "" && org == g.organizations[g.OrganizationOf])
}

// addMonth adds the selected days, and returns the GPU time of all days.
func (g *grouping) addMonth(m *Month) (total int64) {
	first, _ := time.Parse(monthLayout, m.Month)
	selected := g.includes(m.Tenant) && g.Matches(m.UsageKey)
	for i, millis := range m.GPUMillis {
		total += millis
		if date := first.Add(time.Duration(i) * day); millis != 0 && selected && g.Covers(date) {
			g.add(g.periodOf(date), m.UsageKey, millis, m.CostMicros[i], gang.Utilization{MeasuredMillis: m.MeasuredMillis[i], BusyMillis: m.BusyMillis[i]})
		}
	}
	return total
}

func (g *grouping) periodOf(date time.Time) string {
	switch g.Period {
	case "day":
		return date.Format(time.DateOnly)
	case "week":
		year, week := date.ISOWeek()
		return fmt.Sprintf("%d-W%02d", year, week)
	case "month":
		return date.Format(monthLayout)
	}
	return ""
}

func (g *grouping) add(period string, key gang.UsageKey, millis, micros int64, used gang.Utilization) {
	org := g.organizations[key.Tenant]
	switch {
	case g.ByTenant, g.ByOrganization && org == "": // a tenant without an organization is reported as its own organization
	case g.ByOrganization:
		key.Tenant = ""
	default:
		key.Tenant = ""
		org = ""
	}
	if !g.ByTier {
		key.Tier = ""
	}
	if !g.ByModel {
		key.Model = ""
	}
	sum := g.rows[group{period, org, key}]
	g.rows[group{period, org, key}] = ganginfo.UsageRow{
		Period: period, Organization: org, UsageKey: key,
		GPUMillis: sum.GPUMillis + millis, CostMicros: sum.CostMicros + micros, Utilization: sum.Utilization.Plus(used),
	}
}
