package ledger

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const maxReportRows = 100_000

// Report groups the charges and the use in progress. Any amount by which an account exceeds its months is reported as
// undated, so the charged part of an unfiltered report adds up to the accounts.
func (s Snapshot) Report(q ganginfo.UsageQuery) (out ganginfo.UsageReport, err error) {
	groups := grouping{
		UsageQuery: q, organizations: s.organizations, rows: make(map[group]*ganginfo.UsageRow), months: make(map[string]*reportMonth),
	}
	undated := maps.Clone(s.totals)
	for _, m := range s.months {
		for _, millis := range m.GPUMillis {
			undated[m.Tenant] -= millis
		}
		groups.addMonth(m)
		if len(groups.rows) > maxReportRows {
			return out, gang.Refuse("the report has more than %d rows: choose fewer days, a longer period or fewer columns", maxReportRows)
		}
	}
	for i := range s.uncharged {
		groups.addUncharged(&s.uncharged[i])
	}
	for tenant, millis := range undated {
		switch key := (gang.UsageKey{Tenant: tenant}); {
		case millis == 0, !groups.includes(tenant):
		case q.Matches(key) && q.From.IsZero() && q.Until.IsZero():
			groups.row(ganginfo.UndatedPeriod, key).GPUMillis += millis
		default:
			out.OmittedMillis += millis
		}
	}
	out.From, out.Until = s.coveredRange(q)
	out.Rows = groups.sortedRows()
	if q.SelectsAllGangs() {
		out.Unused, out.CapacityFrom = s.unused(q, groups.heldByDay())
	}
	return out, nil
}

// coveredRange limits a query's range to the retained history and the past.
func (s Snapshot) coveredRange(q ganginfo.UsageQuery) (from, until time.Time) {
	until = s.now
	if !q.Until.IsZero() && q.Until.Before(until) {
		until = q.Until
	}
	from = historyStart(s.now)
	if q.From.After(from) {
		from = q.From
	}
	if from.After(until) {
		from = until
	}
	return from, until
}

// grouping sums usage into the rows of a report.
type grouping struct {
	ganginfo.UsageQuery
	organizations map[string]string
	rows          map[group]*ganginfo.UsageRow
	months        map[string]*reportMonth
}

type group struct {
	period, organization string
	key                  gang.UsageKey
}

// reportMonth holds the days of a month, so that their periods are computed once and not for each record.
type reportMonth [len(byDay{})]reportDay

type reportDay struct {
	date       time.Time
	selected   bool
	period     string
	heldMillis int64 // the GPU time of all rows
}

func (g *grouping) month(name string) *reportMonth {
	days := g.months[name]
	if days != nil {
		return days
	}
	days = new(reportMonth)
	first, _ := time.Parse(monthLayout, name)
	for i := range days {
		date := first.AddDate(0, 0, i)
		days[i] = reportDay{date: date, selected: g.Covers(date), period: periodOf(date, g.Period)}
	}
	g.months[name] = days
	return days
}

// includes applies the filters that select tenants.
func (g *grouping) includes(tenant string) bool {
	org := g.organizations[tenant]
	return (g.Filter.Tenant == "" || g.Filter.Tenant == tenant) && (g.Organization == "" || g.Organization == org) &&
		(g.OrganizationOf == "" || g.OrganizationOf == tenant || org != "" && org == g.organizations[g.OrganizationOf])
}

func (g *grouping) addMonth(m *Month) {
	if !g.includes(m.Tenant) || !g.Matches(m.UsageKey) {
		return
	}
	days := g.month(m.Month)
	var row *ganginfo.UsageRow
	for i := range days {
		d := &days[i]
		if !d.selected || m.GPUMillis[i] == 0 && m.LostMillis[i] == 0 {
			continue
		}
		if row == nil || row.Period != d.period {
			row = g.row(d.period, m.UsageKey)
		}
		row.Add(m.totals(i))
		d.heldMillis += m.GPUMillis[i]
	}
}

func (g *grouping) addUncharged(u *Use) {
	if !g.includes(u.Tenant) || !g.Matches(u.UsageKey) {
		return
	}
	for date, usage := range u.days() {
		if d := &g.month(date.Format(monthLayout))[date.Day()-1]; d.selected {
			usage.UnchargedMillis = usage.GPUMillis
			g.row(d.period, withoutHost(u.UsageKey)).Add(usage)
			d.heldMillis += usage.GPUMillis
		}
	}
}

// row returns the row to which the usage of a key belongs, and creates it if necessary.
func (g *grouping) row(period string, key gang.UsageKey) *ganginfo.UsageRow {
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
	if !g.BySubmitter {
		key.Submitter = ""
		key.User = ""
	}
	id := group{period, org, key}
	row := g.rows[id]
	if row == nil {
		row = &ganginfo.UsageRow{Period: period, Organization: org, UsageKey: key}
		g.rows[id] = row
	}
	return row
}

func (g *grouping) sortedRows() []ganginfo.UsageRow {
	rows := make([]ganginfo.UsageRow, 0, len(g.rows))
	for _, row := range slices.SortedFunc(maps.Values(g.rows), compareRows) {
		// A loss exceeds the work if one of its lanes was never charged, because that lane's record was damaged.
		row.LostMillis = min(row.LostMillis, row.WorkMillis)
		if row.GPUMillis != 0 {
			rows = append(rows, *row)
		}
	}
	return rows
}

func compareRows(a, b *ganginfo.UsageRow) int {
	if a.Period != b.Period {
		return strings.Compare(a.Period, b.Period)
	}
	return cmp.Or(strings.Compare(a.Organization, b.Organization), strings.Compare(a.Tenant, b.Tenant), strings.Compare(a.Tier, b.Tier),
		strings.Compare(a.Model, b.Model), strings.Compare(a.Submitter, b.Submitter), strings.Compare(a.User, b.User))
}

// heldByDay returns the GPU time of all rows, keyed by UTC midnight.
func (g *grouping) heldByDay() map[time.Time]int64 {
	held := make(map[time.Time]int64)
	for _, days := range g.months {
		for _, d := range days {
			held[d.date] += d.heldMillis
		}
	}
	return held
}
