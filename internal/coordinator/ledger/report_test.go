package ledger

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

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
	snapshot := l.Snapshot([]Use{{UsageKey: acme, GPUs: 1, From: newYear, Until: newYear.Add(3 * time.Hour)}})
	l.Charge(Use{UsageKey: acme, GPUs: 1, From: newYear, Until: newYear.Add(time.Hour)}) // this later charge must not change the snapshot
	for want, q := range map[string]ganginfo.UsageQuery{
		"2026-12-31 8 20, 2027-01-01 192 480, 2027-01-02 16 40, undated 100 0, +3 +0": {Period: "day"},
		"2026-W53acme 216 540, undatedacme 100 0, +3 +0":                              {Period: "week", ByTenant: true},
		"2027-01wan 208 520, +3 +100":                                                 {Period: "month", ByModel: true, From: newYear},
		"production 8 20, +0 +100":                                                    {ByTier: true, Until: newYear},
		"+0 +100":                                                                     {Filter: gang.UsageKey{Tier: "background"}},
		"+0 +0":                                                                       {Filter: gang.UsageKey{Tenant: "other"}},
	} {
		report, err := snapshot.Report(q)
		got := ""
		for _, r := range report.Rows {
			got += fmt.Sprintf("%s %g %g, ", r.Period+r.Tenant+r.Tier+r.Model, float64(r.GPUMillis)/hour, float64(r.CostMicros)/1e6)
		}
		got += fmt.Sprintf("+%d +%d", report.UnchargedMillis/hour, report.OmittedMillis/hour)
		if got != want || err != nil {
			t.Errorf("got %q, %v; want %q", got, err, want)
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
			report, _ := l.Snapshot(nil).Report(ganginfo.UsageQuery{Period: "month", ByTenant: true})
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

func TestCharge_GroupsExcessModels(t *testing.T) {
	l := New(new(writeset.Set), time.Hour)
	u := Use{UsageKey: acme, GPUs: 1, From: newYear, Until: newYear.Add(time.Millisecond)}
	for i := range maxTenantMonths + 50 {
		u.Model = fmt.Sprint("model-", i)
		l.Charge(u)
	}
	report, _ := l.Snapshot(nil).Report(ganginfo.UsageQuery{ByModel: true})
	if first := report.Rows[0]; len(report.Rows) != maxTenantMonths+1 || first.Model != OtherModels || first.GPUMillis != 50 {
		t.Errorf("got %d rows, starting with %+v; want maxTenantMonths rows after one with the 50 other models", len(report.Rows), first)
	}
}

func TestDecodeMonth_RoundTripsTheLargestRecord(t *testing.T) {
	name := strings.Repeat("/", gang.MaxLabelLen)
	m := Month{Version: gang.SchemaVersion, Month: "2027-01", UsageKey: gang.UsageKey{Tenant: name, Tier: name, Model: name}}
	for i := range m.GPUMillis {
		m.GPUMillis[i] = math.MaxInt64
		m.CostMicros[i] = math.MaxInt64
	}
	m.MeasuredMillis = m.GPUMillis
	m.BusyMillis = m.GPUMillis
	key := monthKey(monthID(m.Month, m.UsageKey))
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
		report, err := l.Snapshot(nil).Report(ganginfo.UsageQuery{Period: "month", ByTenant: true})
		if err != nil || len(report.Rows) != c.rows || len(l.Totals()) != c.rows {
			t.Errorf("after %d months: rows = %+v, accounts = %v, error = %v; want both kept for 12 months and deleted after 13", c.months, report.Rows, l.Totals(), err)
		}
	}
}
