package tenants

import (
	"bytes"
	"strings"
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

func TestUsage_CSVAppendsUnchargedTimeToTheSplit(t *testing.T) {
	var out bytes.Buffer
	row := client.GPUUsageRow{Period: "2026-03", GPUMillis: 9, UnchargedGPUMillis: 4, Split: &client.GPUTimeSplit{UsefulMillis: 9}}
	printUsageCSV(t.Context(), &terminal.Terminal{Out: &out}, client.GPUUsage{Rows: []client.GPUUsageRow{row}}, csvColumns{split: true})
	const want = "period,tenant,tier,model,gpu_hours,cost,gpu_ms,useful_ms,loading_ms,lost_ms,unknown_ms,idle_ms,unavailable_ms,uncharged_gpu_ms\n" +
		"2026-03,,,,0.000000,0.000000,9,9,0,0,0,0,0,4\n"
	if out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

func TestUsage_ExplainsLostTimeOnlyIfThereIsSome(t *testing.T) {
	for lost, want := range map[int64]bool{0: false, 1: true} {
		var out bytes.Buffer
		row := client.GPUUsageRow{Tenant: "lab", GPUMillis: 9, Split: &client.GPUTimeSplit{UsefulMillis: 9 - lost, LostMillis: lost}}
		printUsageTable(&terminal.Terminal{Out: &out}, client.GPUUsage{Rows: []client.GPUUsageRow{row}, Total: row}, false)
		if strings.Contains(out.String(), "upper bound") != want {
			t.Errorf("with %d ms lost, got:\n%s", lost, &out)
		}
	}
}
