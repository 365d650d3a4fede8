package ledger

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

var (
	newYear = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	acme    = gang.UsageKey{Tenant: "acme", Tier: "production", Model: "wan"}
)

func TestReport(t *testing.T) {
	const hour = 3_600_000
	l := New(new(writeset.Set), time.Hour)
	l.Restore([]*gang.Account{{Tenant: "acme", GPUMillis: 100 * hour}}, nil)
	local := newYear.In(time.FixedZone("", -8*3600))
	l.Charge(Use{UsageKey: acme, GPUs: 8, From: local.Add(-time.Hour), Until: local.Add(26 * time.Hour), GPUHourPrice: 2.5})
	now := newYear.Add(27 * time.Hour)
	snapshot := l.Snapshot(now, []Use{{UsageKey: acme, GPUs: 1, From: now.Add(-3 * time.Hour), Until: now, GPUHourPrice: 1}})
	l.Charge(Use{UsageKey: acme, GPUs: 1, From: newYear, Until: newYear.Add(time.Hour)}) // this later charge must not change the snapshot
	for want, q := range map[string]ganginfo.UsageQuery{
		"2026-12-31 8 20, 2027-01-01 192 480, 2027-01-02 19 43, undated 100 0, +0": {Period: "day"},
		"2026-W53acme 219 543, undatedacme 100 0, +0":                              {Period: "week", ByTenant: true},
		"2027-01wan 211 523, +100":                                                 {Period: "month", ByModel: true, From: newYear},
		"production 8 20, +100":                                                    {ByTier: true, Until: newYear},
		"+100":                                                                     {Filter: gang.UsageKey{Tier: "background"}},
		"+0":                                                                       {Filter: gang.UsageKey{Tenant: "other"}},
	} {
		report, err := snapshot.Report(q)
		got := ""
		for _, r := range report.Rows {
			got += fmt.Sprintf("%s %g %g, ", r.Period+r.Tenant+r.Tier+r.Model, float64(r.GPUMillis)/hour, float64(r.CostMicros)/1e6)
		}
		got += fmt.Sprintf("+%d", report.OmittedMillis/hour)
		if got != want || err != nil {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}

func TestReport_SplitsEachDay(t *testing.T) {
	const hour = 3_600_000
	at := func(hours int64) int64 { return newYear.UnixMilli() + hours*hour }
	l := New(new(writeset.Set), time.Hour)
	l.Charge(Use{UsageKey: acme, GPUs: 1, From: time.UnixMilli(at(-9)), Until: time.UnixMilli(at(-4))}) // as release 0.5 charged it
	l.RecordLoss(acme, gang.Loss{GPUs: 2, Work: gang.Work{From: at(20), Until: at(27)}})
	use := Use{UsageKey: acme, GPUs: 2, From: time.UnixMilli(at(-3)), Until: time.UnixMilli(at(28)), Work: gang.Work{From: at(-2), Until: at(27)}, WorkKnown: true}
	running := l.Snapshot(use.Until, []Use{use})
	l.Charge(use)
	for _, snapshot := range []Snapshot{running, l.Snapshot(use.Until, nil)} {
		report, _ := snapshot.Report(ganginfo.UsageQuery{Period: "day"})
		got := ""
		for _, r := range report.Rows {
			got += fmt.Sprintf("%d held, %d work, %d loading, %d lost; ", r.GPUMillis/hour, r.WorkMillis/hour, r.LoadingMillis/hour, r.LostMillis/hour)
		}
		if want := "11 held, 4 work, 2 loading, 0 lost; 48 held, 48 work, 0 loading, 8 lost; 8 held, 6 work, 2 loading, 6 lost; "; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestRecordLoss_OutlastsExpiryBeforeTheFirstCharge(t *testing.T) {
	l := New(new(writeset.Set), time.Hour)
	work := gang.Work{From: newYear.UnixMilli(), Until: newYear.UnixMilli() + 5}
	l.RecordLoss(acme, gang.Loss{GPUs: 1, Work: work})
	now := newYear.Add(time.Second)
	l.Expire(now, func(string) bool { return false })
	l.Charge(Use{UsageKey: acme, GPUs: 1, From: newYear, Until: now, Work: work, WorkKnown: true})
	if report, _ := l.Snapshot(now, nil).Report(ganginfo.UsageQuery{}); report.Rows[0].LostMillis != 5 {
		t.Errorf("got %+v, want 5 ms lost", report.Rows)
	}
}

func TestReport_CoversOnlyTheRetainedPast(t *testing.T) {
	now := newYear.Add(36 * time.Hour)
	for want, q := range map[string]ganginfo.UsageQuery{
		"2026-01-01 00:00:00, 2027-01-02 12:00:00": {From: newYear.AddDate(-5, 0, 0), Until: newYear.AddDate(0, 1, 0)},
		"2026-12-31 00:00:00, 2027-01-01 00:00:00": {From: newYear.Add(-day), Until: newYear},
	} {
		report, _ := New(new(writeset.Set), time.Hour).Snapshot(now, nil).Report(q)
		if got := report.From.Format(time.DateTime) + ", " + report.Until.Format(time.DateTime); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestReport_AddsUpToTheAccounts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		writes := new(writeset.Set)
		now := newYear
		l := New(writes, time.Hour)
		span := rapid.Map(rapid.Int64Range(-100, 12_000), func(n int64) time.Duration { return time.Duration(n) * (time.Hour + 1_234_567) })
		for range 20 {
			now = now.Add(span.Draw(t, "pause") / 4)
			u := Use{GPUs: 8, From: now.Add(-span.Draw(t, "held")), Until: now}
			u.Tenant = rapid.SampledFrom([]string{"kept", "a", "b"}).Draw(t, "tenant")
			writes.Take()
			l.Charge(u)
			if writes.Len() > 1+u.Months() {
				t.Fatalf("the charge wrote %d records, want at most the account and %d months", writes.Len(), u.Months())
			}
			l.Expire(now, func(tenant string) bool { return tenant == "kept" })
			report, _ := l.Snapshot(now, nil).Report(ganginfo.UsageQuery{Period: "month", ByTenant: true})
			left := l.Totals()
			for _, r := range report.Rows {
				left[r.Tenant] -= r.GPUMillis
				if r.GPUMillis <= 0 || r.Period < historyStart(now).Format(monthLayout) {
					t.Fatalf("row %+v at %s is empty or should have expired", r, now)
				}
			}
			maps.DeleteFunc(left, func(_ string, millis int64) bool { return millis == 0 })
			if len(left) > 0 {
				t.Fatalf("the report differs from the accounts by %v", left)
			}
		}
	})
}

func TestCharge_GroupsExcessSubmittersAndThenModels(t *testing.T) {
	l := New(new(writeset.Set), time.Hour)
	u := Use{UsageKey: acme, GPUs: 1, From: newYear, Until: newYear.Add(time.Millisecond)}
	for i := range modelLimit + 50 {
		u.Model = fmt.Sprint("model-", i)
		u.User = fmt.Sprint("user-", i)
		l.Charge(u)
	}
	u.Tenant = "neighbor"
	l.Charge(u)
	snapshot := l.Snapshot(u.Until, nil)
	byModel, _ := snapshot.Report(ganginfo.UsageQuery{ByTenant: true, ByModel: true})
	if first := byModel.Rows[0]; len(byModel.Rows) != modelLimit+2 || first.Model != Other || first.GPUMillis != 50 {
		t.Errorf("got %d rows, starting with %+v; want the 50 last models in one row", len(byModel.Rows), first)
	}
	bySubmitter, _ := snapshot.Report(ganginfo.UsageQuery{ByTenant: true, BySubmitter: true})
	other, neighbor := bySubmitter.Rows[submitterLimit], bySubmitter.Rows[submitterLimit+1]
	if other.Submitter != Other || other.GPUMillis != 250 || neighbor.User != u.User {
		t.Errorf("the last rows are %+v and %+v; want the 250 last submitters, and the other tenant's own", other, neighbor)
	}
}

func TestCharge_GivesALoginOneRecordOnAllHosts(t *testing.T) {
	l := New(new(writeset.Set), time.Hour)
	u := Use{UsageKey: acme, GPUs: 1, From: newYear, Until: newYear.Add(time.Millisecond)}
	for i := range 2000 {
		u.User = fmt.Sprint("ci@pod-", i)
		l.Charge(u)
	}
	report, err := l.Snapshot(u.Until, []Use{u}).Report(ganginfo.UsageQuery{BySubmitter: true})
	if err != nil || len(report.Rows) != 1 {
		t.Fatalf("got %d rows and error %v, want one row", len(report.Rows), err)
	}
	if row := report.Rows[0]; row.User != "ci" || row.GPUMillis != 2001 {
		t.Errorf("got %+v, want the user ci with 2,000 ended gangs and a running one", row)
	}
}

func TestCharge_KeepsATenantsDetailsWhateverOthersStore(t *testing.T) {
	l := New(new(writeset.Set), time.Hour)
	u := Use{UsageKey: acme, GPUs: 1, From: newYear, Until: newYear.Add(time.Millisecond)}
	for i := range 110 * 1000 {
		u.Tenant = fmt.Sprint("busy-", i/1000)
		u.User = fmt.Sprint("user-", i)
		l.Charge(u)
	}
	u.Tenant = "quiet"
	u.User = "ada"
	l.Charge(u)
	query := ganginfo.UsageQuery{Filter: gang.UsageKey{Tenant: "quiet"}, ByModel: true, BySubmitter: true}
	report, err := l.Snapshot(u.Until, nil).Report(query)
	if err != nil || len(report.Rows) != 1 || report.Rows[0].UsageKey != (gang.UsageKey{Model: "wan", User: "ada"}) {
		t.Errorf("got %+v and error %v, want ada's use of wan", report.Rows, err)
	}
}

func TestDecodeMonth_RoundTripsTheLargestRecord(t *testing.T) {
	name := strings.Repeat("/", gang.MaxLabelLen)
	m := Month{Version: gang.SchemaVersion, Month: "2027-01", UsageKey: gang.UsageKey{Tenant: name, Tier: name, Model: name, Submitter: name}}
	m.User = strings.Repeat("<", client.MaxUserLength) // JSON escapes each with six bytes
	for i := range m.GPUMillis {
		m.GPUMillis[i] = math.MaxInt64
		m.CostMicros[i] = math.MaxInt64
	}
	m.MeasuredMillis = m.GPUMillis
	m.BusyMillis = m.GPUMillis
	m.WorkMillis = m.GPUMillis
	m.LoadingMillis = m.GPUMillis
	m.LostMillis = m.GPUMillis
	key := monthKey(m.Month, m.UsageKey)
	value := gang.Encode(m)
	if got, err := DecodeMonth(key, value); err != nil || *got != m || len(key)+len(value) > MaxMonthBytes {
		t.Errorf("the record has %d bytes and decodes with error %v; want a round trip within MaxMonthBytes", len(key)+len(value), err)
	}
	if _, err := DecodeMonth(key+"0", value); err == nil {
		t.Error("a record was accepted under another key")
	}
}

func TestExpire_KeepsUnconfiguredTenantsForThirteenMonths(t *testing.T) {
	l := New(new(writeset.Set), time.Hour)
	l.Charge(Use{UsageKey: acme, GPUs: 1, From: newYear, Until: newYear.Add(time.Hour)})
	for _, c := range []struct{ months, rows int }{{12, 1}, {13, 0}} {
		l.Expire(newYear.AddDate(0, c.months, 20), func(string) bool { return false })
		report, err := l.Snapshot(newYear, nil).Report(ganginfo.UsageQuery{Period: "month", ByTenant: true})
		if err != nil || len(report.Rows) != c.rows || len(l.Totals()) != c.rows {
			t.Errorf("after %d months: rows = %+v, accounts = %v, error = %v; want both kept for 12 months and deleted after 13", c.months, report.Rows, l.Totals(), err)
		}
	}
}

func TestCharge_KeepsFewerDetailsInACrowdedLedger(t *testing.T) {
	l := New(new(writeset.Set), time.Hour)
	u := Use{UsageKey: acme, GPUs: 1, From: newYear, Until: newYear.Add(time.Millisecond)}
	const charges = 120 * 1000
	for i := range charges {
		u.Tenant = fmt.Sprint("busy-", i/1000)
		u.User = fmt.Sprint("user-", i)
		l.Charge(u)
	}
	if got, want := l.history.months.Len(), 100_000+20*51; got != want {
		t.Errorf("got %d records, want %d: each of the last 20 tenants has 50 submitters and the others", got, want)
	}
}
