package tenants

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
)

// The columns of the usage table. display.Table omits those that stay empty.
const (
	periodColumn = iota
	organizationColumn
	tenantColumn
	submitterColumn
	tierColumn
	modelColumn
	firstNumberColumn
)

var usageTitles = []string{
	"Period", "Organization", "Tenant", "Submitter", "Tier", "Model",
	"GPU-hours", "Share", "Useful", "Loading", "Lost", "No split", "Cost", "Utilization", "Measured",
}

// printUsageTable prints the covered range, the table, and the shares of its total.
func printUsageTable(t *terminal.Terminal, report client.GPUUsage, bySubmitter bool) {
	if len(report.Rows) == 0 && report.Capacity == nil {
		fmt.Fprintln(t.Out, "No usage")
		return
	}
	table := usageTable{report: report, bySubmitter: bySubmitter, totalMillis: report.Total.GPUMillis}
	if report.Capacity != nil {
		table.totalMillis = report.Capacity.GPUMillis
	}
	fmt.Fprintf(t.Out, "GPU-hours from %s\n\n%s\n", coveredRange(report), table.format())
	if summary := table.summary(); len(summary) > 0 {
		fmt.Fprintf(t.Out, "\n%s\n", strings.Join(summary, "\n"))
	}
}

func coveredRange(report client.GPUUsage) string {
	return fmt.Sprintf("%s to %s UTC", utcMinute(report.From), utcMinute(report.Until))
}

func utcMinute(unixMillis int64) string {
	return time.UnixMilli(unixMillis).UTC().Format("2006-01-02 15:04")
}

// usageTable formats a report. Its rows add up to totalMillis, which is the cluster's capacity if the report has it.
type usageTable struct {
	report      client.GPUUsage
	bySubmitter bool
	totalMillis int64
}

func (u usageTable) format() string {
	used := slices.Clone(u.report.Rows)
	slices.SortStableFunc(used, func(a, b client.GPUUsageRow) int {
		return cmp.Or(strings.Compare(a.Period, b.Period), cmp.Compare(b.GPUMillis, a.GPUMillis))
	})
	var rows [][]string
	for _, r := range used {
		row := u.cells(r)
		if u.bySubmitter && row[submitterColumn] == "" {
			row[submitterColumn] = "(unknown)"
		}
		rows = append(rows, row)
	}
	titles := slices.Clone(usageTitles)
	labelColumn := firstFilledColumn(rows, organizationColumn)
	if labelColumn == firstNumberColumn { // the report is not grouped
		labelColumn = tenantColumn
		titles[labelColumn] = ""
	}
	if u.report.Capacity != nil {
		for _, row := range rows {
			if firstFilledColumn([][]string{row}, organizationColumn) == firstNumberColumn {
				row[labelColumn] = "(gangs)"
			}
		}
		rows = append(rows, u.unusedRows(labelColumn)...)
		slices.SortStableFunc(rows, func(a, b []string) int { return strings.Compare(a[periodColumn], b[periodColumn]) })
	}
	total := u.report.Total
	total.GPUMillis = u.totalMillis
	totalRow := u.cells(total)
	totalRow[min(labelColumn, firstFilledColumn(rows, periodColumn))] = "total"
	totalRow[len(totalRow)-1] = measuredText(u.report.Total)
	rows = slices.Concat([][]string{titles}, rows, [][]string{totalRow})
	alignNumbers(rows)
	return display.Table(rows)
}

// firstFilledColumn returns the first column from the given one on that any row has a value in. It is at most firstNumberColumn.
func firstFilledColumn(rows [][]string, column int) int {
	for column < firstNumberColumn && !slices.ContainsFunc(rows, func(row []string) bool { return row[column] != "" }) {
		column++
	}
	return column
}

func (u usageTable) unusedRows(labelColumn int) (rows [][]string) {
	add := func(period, label string, millis int64) {
		row := u.cells(client.GPUUsageRow{Period: period, GPUMillis: millis})
		row[labelColumn] = label
		rows = append(rows, row)
	}
	for _, unused := range u.report.Capacity.Unused {
		add(unused.Period, "(idle)", unused.IdleMillis)
		if unused.UnavailableMillis > 0 {
			add(unused.Period, "(unavailable)", unused.UnavailableMillis)
		}
	}
	return rows
}

// cells returns one cell for each of usageTitles.
func (u usageTable) cells(r client.GPUUsageRow) []string {
	var useful, loading, lost, unknown, cost string
	if s := r.Split; s != nil {
		if s.UnknownMillis < r.GPUMillis {
			useful = u.hours(s.UsefulMillis)
			loading = u.hours(s.LoadingMillis)
			lost = u.hours(s.LostMillis)
		}
		if s.UnknownMillis > 0 {
			unknown = u.hours(s.UnknownMillis)
		}
	}
	if r.Cost != 0 {
		cost = strconv.FormatFloat(r.Cost, 'f', 2, 64)
	}
	return []string{
		r.Period, r.Organization, r.Tenant, view.UserAndToken(r.User, r.Submitter), r.Tier, r.Model,
		u.hours(r.GPUMillis), u.share(r.GPUMillis), useful, loading, lost, unknown, cost, view.MeanText(r.Utilization), measuredText(r),
	}
}

// hours formats GPU time with fewer decimals in a large report.
func (u usageTable) hours(millis int64) string {
	const hour = int64(time.Hour / time.Millisecond)
	decimals := 3
	if u.totalMillis >= 1000*hour {
		decimals = 1
	}
	return strconv.FormatFloat(float64(millis)/float64(hour), 'f', decimals, 64)
}

func (u usageTable) share(millis int64) string {
	return strconv.FormatFloat(100*float64(millis)/float64(max(1, u.totalMillis)), 'f', 1, 64) + "%"
}

// measuredText returns the share of a row's GPU time that its utilization is based on.
func measuredText(r client.GPUUsageRow) string {
	if r.Utilization == nil {
		return ""
	}
	return fmt.Sprintf("%.0f%%", 100*min(1, float64(r.Utilization.MeasuredMillis)/float64(max(1, r.GPUMillis))))
}

// alignNumbers pads the cells of the numeric columns on the left. The first row holds the titles.
func alignNumbers(rows [][]string) {
	for column := firstNumberColumn; column < len(rows[0]); column++ {
		width := 0
		for _, row := range rows {
			width = max(width, len(row[column]))
		}
		for _, row := range rows {
			if cell := row[column]; cell != "" {
				row[column] = strings.Repeat(" ", width-len(cell)) + cell
			}
		}
	}
}

// summary returns sentences that say how the total was spent, and what is not known about it.
func (u usageTable) summary() (lines []string) {
	split := u.report.Total.Split
	if split == nil {
		return nil
	}
	var parts []string
	add := func(millis int64, name string) { parts = append(parts, u.share(millis)+" "+name) }
	if split.UnknownMillis < u.report.Total.GPUMillis || split.UnknownMillis == 0 {
		add(split.UsefulMillis, "useful")
		add(split.LoadingMillis, "loading")
		add(split.LostMillis, "lost")
	}
	if split.LostMillis > 0 {
		lines = append(lines, "Lost is work since the last checkpoint that gangd saw: an upper bound for programs that keep their own.")
	}
	if split.UnknownMillis > 0 {
		add(split.UnknownMillis, "without a split")
		lines = append(lines, "Time without a split was stored with no record of how it was spent, as releases before 0.6 did.")
	}
	whole := "Of this time"
	if c := u.report.Capacity; c != nil {
		whole = "Of the cluster's capacity"
		add(c.TotalUnused.IdleMillis, "idle")
		if c.TotalUnused.UnavailableMillis > 0 {
			add(c.TotalUnused.UnavailableMillis, "unavailable")
		}
		if c.RecordedFrom > u.report.From {
			lines = append(lines, fmt.Sprintf("Idle time is recorded from %s UTC on.", utcMinute(c.RecordedFrom)))
		}
	}
	return slices.Insert(lines, 0, fmt.Sprintf("%s: %s.", whole, strings.Join(parts, ", ")))
}
