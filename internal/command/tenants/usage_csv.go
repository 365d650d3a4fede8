package tenants

import (
	"context"
	"strconv"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/safetext"
)

// csvColumns selects the optional columns. They come last and only on request, because programs rely on the others.
type csvColumns struct{ organization, utilization, submitter, split bool }

func (cmd *UsageCommand) csvColumns() csvColumns {
	return csvColumns{
		organization: cmd.query.Organization != "" || cmd.groupsBy("organization"),
		utilization:  cmd.withUtilization,
		submitter:    cmd.groupsBy("submitter"),
		split:        cmd.withSplit,
	}
}

func (c csvColumns) header() []string {
	header := []string{"period", "tenant", "tier", "model", "gpu_hours", "cost", "gpu_ms"}
	if c.organization {
		header = append(header, "organization")
	}
	if c.utilization {
		header = append(header, "utilization_percent", "measured_gpu_ms")
	}
	if c.submitter {
		header = append(header, "submitter", "user")
	}
	if c.split {
		header = append(header, "useful_ms", "loading_ms", "lost_ms", "unknown_ms", "idle_ms", "unavailable_ms", "uncharged_gpu_ms")
	}
	return header
}

func (c csvColumns) cells(r client.GPUUsageRow, unused client.UnusedGPUTime) []safetext.Cell {
	cells := []safetext.Cell{
		safetext.Value(r.Period), safetext.Text(r.Tenant), safetext.Text(r.Tier), safetext.Text(r.Model),
		fixedPoint(r.GPUHours, 6), fixedPoint(r.Cost, 6), integer(r.GPUMillis),
	}
	if c.organization {
		cells = append(cells, safetext.Text(r.Organization))
	}
	if c.utilization {
		if u := r.Utilization; u != nil {
			cells = append(cells, fixedPoint(u.Percent, 1), integer(u.MeasuredMillis))
		} else {
			cells = append(cells, safetext.Value(""), integer(0))
		}
	}
	if c.submitter {
		cells = append(cells, safetext.Text(r.Submitter), safetext.Text(r.User))
	}
	if c.split {
		s := r.Split
		if s == nil {
			s = &client.GPUTimeSplit{UnknownMillis: r.GPUMillis}
		}
		cells = append(cells, integer(s.UsefulMillis), integer(s.LoadingMillis), integer(s.LostMillis), integer(s.UnknownMillis))
		cells = append(cells, integer(unused.IdleMillis), integer(unused.UnavailableMillis), integer(r.UnchargedGPUMillis))
	}
	return cells
}

func integer(n int64) safetext.Value { return safetext.Value(strconv.FormatInt(n, 10)) }

func printUsageCSV(ctx context.Context, t *terminal.Terminal, report client.GPUUsage, columns csvColumns) int {
	w := safetext.NewCSVWriter(t.Out, columns.header()...)
	for _, r := range report.Rows {
		if w.Write(columns.cells(r, client.UnusedGPUTime{})...) != nil {
			break
		}
	}
	if columns.split && report.Capacity != nil {
		for _, unused := range report.Capacity.Unused {
			if w.Write(columns.cells(client.GPUUsageRow{Period: unused.Period}, unused)...) != nil {
				break
			}
		}
	}
	return flushCSV(ctx, t, w)
}
