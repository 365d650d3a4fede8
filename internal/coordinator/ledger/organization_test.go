package ledger

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestReport_Organizations(t *testing.T) {
	l := New(new(writeset.Set), time.Hour)
	var running []Use
	for i, tenant := range []string{"a", "b", "c", "d"} {
		use := Use{UsageKey: gang.UsageKey{Tenant: tenant}, GPUs: 1 << i, From: newYear, Until: newYear.Add(time.Millisecond)}
		l.Charge(use)
		running = append(running, use)
	}
	snapshot := l.Snapshot(newYear, running).WithOrganizations(map[string]string{"a": "o", "b": "o"})
	for want, q := range map[string]ganginfo.UsageQuery{
		"/c 4, /d 8, o/ 3, +15": {ByOrganization: true},
		"o/a 1, o/b 2, +3":      {ByTenant: true, Organization: "o"},
		"o/ 3, +3":              {ByOrganization: true, OrganizationOf: "a"},
		"/c 4, +4":              {ByOrganization: true, OrganizationOf: "c"},
		"+0":                    {Organization: "o", OrganizationOf: "c"},
		"/ 15, +15":             {},
	} {
		report, err := snapshot.Report(q)
		got := ""
		var uncharged int64
		for _, r := range report.Rows {
			got += fmt.Sprintf("%s/%s %d, ", r.Organization, r.Tenant, r.GPUMillis-r.UnchargedMillis)
			uncharged += r.UnchargedMillis
		}
		got += fmt.Sprint("+", uncharged)
		if got != want || err != nil {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}
