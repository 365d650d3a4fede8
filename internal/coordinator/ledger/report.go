package ledger

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

const maxReportRows = 100_000

// Snapshot is a consistent view of the ledger that any goroutine may read.
type Snapshot struct {
	totals    map[string]int64
	months    []*Month
	uncharged []Use
}

// Snapshot copies one pointer per record. uncharged is the use that is still in progress.
func (l *Ledger) Snapshot(uncharged []Use) Snapshot {
	return Snapshot{l.Totals(), l.history.months.Unordered(), uncharged}
}

// Report groups the charges. Whatever an account has beyond its months is reported as undated,
// so an unfiltered report adds up to the accounts.
func (s Snapshot) Report(q gang.UsageQuery) (out gang.UsageReport, err error) {
	groups, undated := grouping{q, make(map[group]gang.UsageRow)}, maps.Clone(s.totals)
	for _, m := range s.months {
		undated[m.Tenant] -= groups.addMonth(m)
		if len(groups.rows) > maxReportRows {
			return out, gang.Refuse("the report has more than %d rows: choose fewer days, a longer period or fewer columns", maxReportRows)
		}
	}
	for tenant, millis := range undated {
		switch key := (gang.UsageKey{Tenant: tenant}); {
		case millis == 0, q.Filter.Tenant != "" && q.Filter.Tenant != tenant:
		case q.Matches(key) && q.From.IsZero() && q.Until.IsZero():
			groups.add(gang.UndatedPeriod, key, millis, 0)
		default:
			out.OmittedMillis += millis
		}
	}
	for _, u := range s.uncharged {
		for date, millis := range u.days() {
			if q.Matches(u.UsageKey) && q.Covers(date) {
				out.UnchargedMillis += millis
			}
		}
	}
	out.Rows = slices.SortedFunc(maps.Values(groups.rows), func(a, b gang.UsageRow) int {
		return cmp.Or(cmp.Compare(a.Period, b.Period), cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Tier, b.Tier), cmp.Compare(a.Model, b.Model))
	})
	return out, nil
}

type grouping struct {
	gang.UsageQuery
	rows map[group]gang.UsageRow
}

type group struct {
	period string
	key    gang.UsageKey
}

// addMonth adds the selected days, and returns the GPU time of all days.
func (g *grouping) addMonth(m *Month) (total int64) {
	first, _ := time.Parse(monthLayout, m.Month)
	for i, millis := range m.GPUMillis {
		total += millis
		if date := first.Add(time.Duration(i) * day); millis != 0 && g.Matches(m.UsageKey) && g.Covers(date) {
			g.add(g.periodOf(date), m.UsageKey, millis, m.CostMicros[i])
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

func (g *grouping) add(period string, key gang.UsageKey, millis, micros int64) {
	if !g.ByTenant {
		key.Tenant = ""
	}
	if !g.ByTier {
		key.Tier = ""
	}
	if !g.ByModel {
		key.Model = ""
	}
	sum := g.rows[group{period, key}]
	g.rows[group{period, key}] = gang.UsageRow{Period: period, UsageKey: key, GPUMillis: sum.GPUMillis + millis, CostMicros: sum.CostMicros + micros}
}
