package api

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// scopeReports is a fake Reports that echoes the tenant filter and the organization to which a query was confined.
type scopeReports struct{ fakeReports }

func (scopeReports) Usage(_ context.Context, q ganginfo.UsageQuery) (ganginfo.UsageReport, error) {
	return ganginfo.UsageReport{Rows: []ganginfo.UsageRow{{Period: "tenant=" + q.Filter.Tenant + " of=" + q.OrganizationOf}}}, nil
}

func TestUsage_TenantTokenSeesOnlyOrganizationTotals(t *testing.T) {
	a := newSecuredAgentWith(t, Options{Reports: scopeReports{}})
	const own, totals = `"tenant=acme of="`, `"tenant= of=acme"`
	for query, want := range map[string]string{
		"by=organization":             totals,
		"organization=o&by=none":      totals,
		"organization=o":              own,
		"by=organization,tenant":      own,
		"by=organization&tenant=acme": own,
		"by=none":                     own,
		"by=submitter":                own,
	} {
		if _, body := a.call(t, a.acme, "GET", "/v1/usage/gpu?"+query, ""); !strings.Contains(body, want) {
			t.Errorf("%s: got %s, want %s", query, body, want)
		} else if strings.Contains(body, `"split"`) != (want == own) {
			t.Errorf("%s: got %s, want a split only for the tenant's own usage", query, body)
		}
	}
	for _, query := range []string{"by=organization,model", "by=organization,submitter", "by=organization&tier=background", "by=organization&tenant=other"} {
		if status, body := a.call(t, a.acme, "GET", "/v1/usage/gpu?"+query, ""); status != http.StatusForbidden {
			t.Errorf("%s: %d %s, want 403", query, status, body)
		}
	}
}

func TestTrace_FiltersByOrganization(t *testing.T) {
	a := newSecuredAgentWith(t, Options{Reports: fakeReports{}, Archive: fakeReports{}})
	if _, body := a.call(t, a.acme, "GET", "/v1/usage/trace?organization=o", ""); !strings.Contains(body, "acme") || strings.Contains(body, "other") {
		t.Errorf("a tenant's trace = %s, want only its own gangs", body)
	}
	a = newSecuredAgentWith(t, Options{Reports: scopeReports{}, Archive: fakeReports{}})
	if _, body := a.call(t, a.operator, "GET", "/v1/usage/trace?organization=empty", ""); body != "" {
		t.Errorf("the trace of an organization without tenants = %s, want it empty", body)
	}
}
