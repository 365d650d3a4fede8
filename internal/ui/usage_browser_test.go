//go:build browser

package ui

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/api/console"
	"github.com/gangd/gangd/internal/ui/uitest"
)

const hourMillis = 3_600_000

var usageNow = time.Date(2027, 1, 30, 12, 0, 0, 0, time.UTC)

func usageRow(useful, loading, lost, unknown int64) client.GPUUsageRow {
	return client.GPUUsageRow{GPUMillis: (useful + loading + lost + unknown) * hourMillis, Split: &client.GPUTimeSplit{
		UsefulMillis: useful * hourMillis, LoadingMillis: loading * hourMillis, LostMillis: lost * hourMillis, UnknownMillis: unknown * hourMillis,
	}}
}

// usageReport answers a query for a cluster without priced pools. Its first period was stored by an earlier release.
func usageReport(t *testing.T, r *http.Request, forTenant bool) client.GPUUsage {
	query := r.URL.Query()
	from, err := time.Parse(time.DateOnly, (query.Get("from") + "-01")[:len(time.DateOnly)])
	if err != nil {
		t.Error(err)
	}
	report := client.GPUUsage{From: from.UnixMilli(), Until: usageNow.UnixMilli(), Total: usageRow(6000, 500, 300, 1000), UnchargedGPUMillis: 96 * hourMillis}
	capacity := &client.GPUCapacity{
		TotalUnused: client.UnusedGPUTime{IdleMillis: 2000 * hourMillis, UnavailableMillis: 200 * hourMillis}, RecordedFrom: from.AddDate(0, 0, 1).UnixMilli(),
	}
	if !forTenant {
		report.Capacity = capacity
	}
	switch query.Get("by") {
	case "tenant":
		report.Rows = []client.GPUUsageRow{usageRow(1000, 400, 0, 0), usageRow(5000, 100, 300, 1000)}
		report.Rows[0].Tenant = "film"
		report.Rows[1].Tenant = "research"
	case "submitter":
		report.Rows = []client.GPUUsageRow{usageRow(0, 0, 0, 1000), usageRow(6000, 500, 300, 0)}
		report.Rows[1].User = "<b>ada</b>@a-workstation-with-a-very-long-name.example.com"
		report.Rows[1].Submitter = "ci"
	case "none":
		layout, months, days := time.DateOnly, 0, 1
		if query.Get("period") == "month" {
			layout, months, days = "2006-01", 1, 0
		}
		for i, at := int64(0), from; at.Before(usageNow); i, at = i+1, at.AddDate(0, months, days) {
			row := usageRow(0, 0, 0, 1000)
			if i > 0 {
				row = usageRow(700+i%4*80, 70, 40, 0)
				capacity.Unused = append(capacity.Unused, client.UnusedGPUTime{Period: at.Format(layout), IdleMillis: (440 - i%4*80) * hourMillis, UnavailableMillis: 30 * hourMillis})
			}
			row.Period = at.Format(layout)
			report.Rows = append(report.Rows, row)
		}
	}
	return report
}

func usageServer(t *testing.T, forTenant *atomic.Bool) *httptest.Server {
	mux := http.NewServeMux()
	mux.Handle("/ui/", ConsoleHandler())
	serve := func(path string, respond func(*http.Request) any) {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			_ = json.NewEncoder(w).Encode(respond(r)) // the page may have disconnected
		})
	}
	serve("/v1/console/summary", func(*http.Request) any {
		summary := api.ConsoleSummary{Role: "operator", Now: usageNow.UnixMilli(), Videos: true, Gangs: console.GangCounts{Reasons: map[string]int{}}}
		if forTenant.Load() {
			summary.Role = "tenant"
			summary.Tenant = "film"
		}
		return summary
	})
	serve("/v1/usage/gpu", func(r *http.Request) any { return usageReport(t, r, forTenant.Load()) })
	serve("/v1/pools", func(*http.Request) any { return client.Pools{Pools: []client.PoolStatus{}} })
	serve("/v1/usage/videos", func(*http.Request) any {
		charges := client.TenantVideoCharges{Tenant: "film", Videos: 10_288, Others: 3, Cost: client.Amount{Amount: "1234.5600", Currency: "EUR"}}
		return client.VideoCharges{Tenants: []client.TenantVideoCharges{charges}, Total: charges}
	})
	return httptest.NewServer(mux)
}

// usageCells waits until the usage table's row with this number has these cells.
func usageCells(row int, cells string) uitest.Action {
	const text = `[...document.querySelectorAll("[data-key=Usage] tbody tr:nth-child(%d) td")].map((e) => e.innerText.trim()).join("|") === %q`
	return uitest.Until(fmt.Sprintf(text, row, cells))
}

func TestConsole_ChartsUsage(t *testing.T) {
	var forTenant atomic.Bool
	server := usageServer(t, &forTenant)
	defer server.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	tab, closeBrowser := uitest.Browser(ctx)
	defer closeBrowser()
	pageErrors, err := uitest.Watch(tab)
	if err != nil {
		t.Fatal(err)
	}
	step := func(name string, actions ...uitest.Action) {
		fitsTheWindow := uitest.Until(`document.documentElement.scrollWidth <= innerWidth`)
		if err := errors.Join(chromedp.Do(tab, chromedp.Steps(actions...), fitsTheWindow, uitest.Shot(screenshotDir("usage"), name)), pageErrors.Err()); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	columns := func(n int) uitest.Action {
		return uitest.Until(fmt.Sprintf(`document.querySelectorAll(".usage-column").length === %d`, n))
	}

	step("week", uitest.On(uitest.Screen{Width: 1280, Height: 1000}), chromedp.Navigate(server.URL+"/ui/cluster/cost"),
		usageCells(1, "research|6,400.00|64%|5,000.00|100.00|300.00|1,000.00"),
		usageCells(3, "Idle|2,000.00|20%||||"),
		usageCells(5, "Total|10,000.00|100%|6,000.00|500.00|300.00|1,000.00"),
		uitest.Shows(".figures", "60%"), uitest.Shows("[data-key=Usage]", "From 2027-01-23 00:00 to 2027-01-30 12:00 UTC"), columns(8))
	step("lost-time", uitest.Shows("[data-key=Usage] footer", "an upper bound for programs that keep their own"))
	const secondDay = `document.querySelector("[data-key='2027-01-24'] .usage-column")`
	step("bars",
		uitest.Until(secondDay+`.ariaLabel === "Jan 24: Useful 780.00, Loading 70.00, Lost 40.00, Idle 360.00, Unavailable 30.00 GPU-hours"`),
		uitest.Until(`Math.abs(`+secondDay+`.querySelector(".part-useful").offsetHeight / `+secondDay+`.clientHeight - 780 / 1280) < 0.01`))
	step("video-charges", uitest.Shows("[data-key=Videos] header", "1,234.56 EUR"), uitest.Shows("[data-key=Videos] [data-key=film]", "10,288"),
		uitest.Until(`!document.querySelector("[data-key=Usage] thead").innerText.includes("cost")`))
	step("submitters", uitest.Click("[data-key=Usage]", "Submitter"), uitest.Shows("tbody", "<b>ada</b>@"), usageCells(2, "unknown|1,000.00|10%|0.00|0.00|0.00|1,000.00"))
	step("year-at-night", uitest.On(uitest.Screen{Width: 1280, Height: 1000, Dark: true}), uitest.Click(".heading", "13 months"), columns(13))
	step("phone-year", uitest.On(uitest.Screen{Width: 390, Height: 1600}))
	step("phone-month", uitest.Click(".heading", "This month"), uitest.Click("[data-key=Usage]", "Tenant"), columns(30), uitest.Shows("tbody", "research"))
	lostTimeInView := uitest.Until(`[...document.querySelectorAll("th")].find((e) => e.innerText === "Lost").getBoundingClientRect().right < innerWidth`)
	step("phone-week", uitest.Click(".heading", "7 days"), columns(8), lostTimeInView)
	forTenant.Store(true)
	step("tenant", chromedp.Navigate(server.URL+"/ui/cluster/cost"), uitest.Shows("tbody", "Total"), uitest.Absent(".part-idle, [data-key=Pools]"))
}
