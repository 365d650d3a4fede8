package api

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/history"
)

// fakeReports has work of the tenants acme and other, both in Consul and in the archive.
type fakeReports struct{ scanError error }

func (fakeReports) Usage(_ context.Context, q ganginfo.UsageQuery) (out ganginfo.UsageReport, _ error) {
	for _, key := range []gang.UsageKey{{Tenant: "acme"}, {Tenant: "other"}} {
		if q.Matches(key) {
			out.Rows = append(out.Rows, ganginfo.UsageRow{UsageKey: key, UsageTotals: ganginfo.UsageTotals{GPUMillis: 1}})
		}
	}
	return out, nil
}

func (fakeReports) Plan(context.Context, []gang.Spec) (client.Plan, error) {
	return client.Plan{Gangs: []client.PlannedGang{{Victims: []client.Victim{{ID: string(ourGang), Tenant: "acme"}, {ID: string(theirGang), Tenant: "other"}}}}}, nil
}

func (fakeReports) Setup(context.Context) (history.Setup, error) { return history.Setup{}, nil }

func (fakeReports) Unfinished(context.Context) ([]ganginfo.Status, error) { return nil, nil }

func (fakeReports) Finished(context.Context) ([]ganginfo.Status, error) {
	return []ganginfo.Status{{Record: gang.Record{ID: ourGang, Tenant: "acme", RunMillis: 1}}, {Record: gang.Record{ID: theirGang, Tenant: "other", RunMillis: 1}}}, nil
}

func (f fakeReports) Scan(ctx context.Context, _ func(time.Time) bool, visit func(ganginfo.Status) error) error {
	gangs, _ := f.Finished(ctx)
	return errors.Join(visit(gangs[0]), visit(gangs[1]), f.scanError)
}

func (fakeReports) Count(context.Context, func(time.Time) bool, int) (int, error) { return 2, nil }

func TestReports_HideOtherTenants(t *testing.T) {
	a := newSecuredAgentWith(t, Options{Reports: fakeReports{}, Archive: fakeReports{}})
	for _, r := range [][3]string{{"GET", "/v1/usage/gpu"}, {"GET", "/v1/usage/trace"}, {"POST", "/v1/gangs/plan", seaJSON}} {
		if _, body := a.call(t, a.acme, r[0], r[1], r[2]); strings.Count(body, "acme") != 1 || strings.Contains(body, "other") || strings.Contains(body, "theirs") {
			t.Errorf("a tenant got %s, want only its own data", body)
		}
		if _, body := a.call(t, a.operator, r[0], r[1], r[2]); strings.Count(body, "other") != 1 {
			t.Errorf("an operator got %s, want the other tenant listed once", body)
		}
	}
	if status, body := a.call(t, a.acme, "GET", "/v1/usage/gpu?tenant=other", ""); status != 403 {
		t.Errorf("another tenant's usage = %d %s, want 403", status, body)
	}
}

func TestTrace_IncompleteExportIsAnError(t *testing.T) {
	a := newSecuredAgentWith(t, Options{Reports: fakeReports{}, Archive: fakeReports{errors.New("unavailable")}})
	c, err := client.New(client.Config{Address: a.url, Token: a.operator})
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range c.Trace(t.Context(), client.GPUUsageQuery{}) {
		if err != nil {
			return
		}
	}
	t.Error("the trace ended without an error")
}

func TestHistory_IsNotForTenants(t *testing.T) {
	a := newSecuredAgentWith(t, Options{Reports: fakeReports{}, Archive: fakeReports{}})
	if status, body := a.call(t, a.acme, "GET", "/v1/usage/history", ""); status != 403 {
		t.Errorf("a tenant got %d %s, want 403", status, body)
	}
	if status, body := a.call(t, a.operator, "GET", "/v1/usage/history?start=yesterday", ""); status != 400 {
		t.Errorf("an invalid start got %d %s, want 400", status, body)
	}
}
