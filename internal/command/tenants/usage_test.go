package tenants

import (
	"bytes"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

func TestUsage_CSVAppendsTheOrganization(t *testing.T) {
	var out bytes.Buffer
	report := client.GPUUsage{Rows: []client.GPUUsageRow{{Period: "2026-03", Organization: "studio", GPUMillis: 3_600_000, GPUHours: 1}}}
	printUsageCSV(t.Context(), &terminal.Terminal{Out: &out}, report, csvColumns{organization: true})
	if want := "period,tenant,tier,model,gpu_hours,cost,gpu_ms,organization\n2026-03,,,,1.000000,0.000000,3600000,studio\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

func TestUsage_CSVAppendsUtilization(t *testing.T) {
	var out bytes.Buffer
	report := client.GPUUsage{Rows: []client.GPUUsageRow{
		{Period: "2026-03", GPUMillis: 9, Utilization: &client.Utilization{Percent: 62.5, MeasuredMillis: 8}}, {Period: "2026-04", GPUMillis: 9},
	}}
	printUsageCSV(t.Context(), &terminal.Terminal{Out: &out}, report, csvColumns{utilization: true})
	const want = "period,tenant,tier,model,gpu_hours,cost,gpu_ms,utilization_percent,measured_gpu_ms\n" +
		"2026-03,,,,0.000000,0.000000,9,62.5,8\n2026-04,,,,0.000000,0.000000,9,,0\n"
	if out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}
