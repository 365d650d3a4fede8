package tenants

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/safetext"
)

// storageTimeout keeps an outage of the blob store from delaying the report for long.
const storageTimeout = 15 * time.Second

// UsageCommand implements "gangd usage".
type UsageCommand struct {
	asJSON          bool
	asCSV           bool
	withUtilization bool
	asTrace         bool
	query           client.GPUUsageQuery
}

// Describe returns the command's name and help text.
func (*UsageCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:     "usage",
		Synopsis: "Report GPU-hours, cost and stored data",
		Text: "Reports the GPU time charged to tenants. Each member is charged when it releases its\n" +
			"GPUs, to the days on which it held them. Cost uses the hourly_price of capacity pools.\n" +
			"Utilization is the mean over the share of that time that was measured.\n\n" +
			"It also shows what each tenant's finished gangs keep in the blob store now, except\n" +
			"with -csv, -trace, -organization, -tier or -model.\n\n" +
			"A tenant token sees its own usage. With -by organization it sees its organization's\n" +
			"totals, but not by tier or model.",
	}
}

// Flags declares the command's options.
func (cmd *UsageCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	cmdline.SingleValueVar(flags, &cmd.query.From, "from", "Start with this UTC `DATE` or month, such as 2026-03-14 or 2026-03.")
	cmdline.SingleValueVar(flags, &cmd.query.To, "to", "End with this `DATE` or month, inclusive.")
	cmdline.SingleValueVar(flags, &cmd.query.Organization, "organization", "Report only the tenants of `ORGANIZATION`.")
	cmdline.SingleValueVar(flags, &cmd.query.Tenant, "tenant", "Report only `TENANT`.")
	cmdline.SingleValueVar(flags, &cmd.query.Tier, "tier", "Report only `TIER`.")
	cmdline.SingleValueVar(flags, &cmd.query.Model, "model", "Report only `MODEL`, without a version.")
	cmdline.SingleValueVar(flags, &cmd.query.Period, "period", "Sum by `day|week|month|all`. Weeks are ISO weeks. Default: month.")
	cmdline.SingleValueVar(flags, &cmd.query.By, "by", "Group by a comma-separated list of `organization|tenant|tier|model|none`. Default: tenant,tier,model.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
	flags.BoolVar(&cmd.asCSV, "csv", false, "Print CSV, without a total row. An apostrophe precedes a name that a spreadsheet\nwould take for a formula, number or date.")
	flags.BoolVar(&cmd.withUtilization, "utilization", false, "With -csv, add the columns utilization_percent and measured_gpu_ms.")
	flags.BoolVar(&cmd.asTrace, "trace", false, "Print the gangs that finished on these days, as CSV for gangd trace. It has no\ndependencies, topology or elastic sizes. The export fails after an hour.")
}

// Check validates the options and arguments.
func (cmd *UsageCommand) Check(args []string) error {
	switch {
	case len(args) > 0:
		return fmt.Errorf("unexpected argument %q", args[0])
	case cmd.asJSON && (cmd.asCSV || cmd.asTrace), cmd.asCSV && cmd.asTrace:
		return errors.New("use only one of -json, -csv and -trace")
	case cmd.asTrace && cmd.query.Period+cmd.query.By != "":
		return errors.New("-trace cannot be combined with -period or -by")
	}
	return nil
}

// Run executes the command, and returns its exit code.
func (cmd *UsageCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, _ []string) int {
	if cmd.asTrace {
		return exportTrace(ctx, t, c, cmd.query)
	}
	report, err := c.GPUUsage(ctx, cmd.query)
	switch {
	case err != nil:
		return cmdline.FailQuery(ctx, t, err)
	case cmd.asJSON:
		return t.PrintJSON(usageReport{report, storedBytes(ctx, t, c, cmd.query)})
	}
	defer printExcluded(t, report)
	if cmd.asCSV {
		return printUsageCSV(ctx, t, report, cmd.query.Organization != "" || strings.Contains(cmd.query.By, "organization"), cmd.withUtilization)
	}
	fmt.Fprintln(t.Out, usageTable(report))
	t.Section("Stored data", storageTable(storedBytes(ctx, t, c, cmd.query)))
	return exit.OK
}

// usageReport is the JSON output of the command.
type usageReport struct {
	client.GPUUsage
	Stored []client.StoredBytes `json:"stored,omitempty"`
}

// storedBytes returns each tenant's stored data. A failure is only a warning, because GPU usage does not depend on the
// blob store.
func storedBytes(ctx context.Context, t *terminal.Terminal, c *client.Client, q client.GPUUsageQuery) []client.StoredBytes {
	if q.Organization != "" || q.Tier != "" || q.Model != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, storageTimeout)
	defer cancel()
	usage, err := c.StorageUsage(ctx, q.Tenant)
	if err != nil {
		fmt.Fprintf(t.Err, "Warning: stored data is not shown: %s\n", display.Clean(err.Error()))
	}
	return usage.Tenants
}

func storageTable(stored []client.StoredBytes) string {
	if len(stored) == 0 {
		return ""
	}
	rows := [][]string{{"Tenant", "Stored"}}
	for _, s := range stored {
		rows = append(rows, []string{s.Tenant, display.Bytes(s.Bytes)})
	}
	return display.Table(rows)
}

func usageTable(report client.GPUUsage) string {
	if len(report.Rows) == 0 {
		return "No usage"
	}
	total := report.Total
	total.Period = "total"
	hoursWidth := max(len("GPU-hours"), len(fixedPoint(total.GPUHours, 3)))
	costWidth := len(fixedPoint(total.Cost, 2))
	rows := [][]string{{"Period", "Organization", "Tenant", "Tier", "Model", "GPU-hours", fmt.Sprintf("%*s", costWidth, "Cost"), "Utilization", "Measured"}}
	for _, r := range append(slices.Clip(report.Rows), total) {
		cost := ""
		if r.Cost != 0 {
			cost = fmt.Sprintf("%*.2f", costWidth, r.Cost)
		}
		rows = append(rows, []string{r.Period, r.Organization, r.Tenant, r.Tier, r.Model, fmt.Sprintf("%*.3f", hoursWidth, r.GPUHours), cost,
			view.MeanText(r.Utilization), measuredText(r)})
	}
	return display.Table(rows)
}

// measuredText returns the share of a row's GPU time that its utilization is based on.
func measuredText(r client.GPUUsageRow) string {
	if r.Utilization == nil {
		return ""
	}
	return fmt.Sprintf("%.0f%%", 100*min(1, float64(r.Utilization.MeasuredMillis)/float64(max(1, r.GPUMillis))))
}

func printExcluded(t *terminal.Terminal, report client.GPUUsage) {
	if ms := report.UnchargedGPUMillis; ms > 0 {
		fmt.Fprintf(t.Err, "Not included: %s of attempts that are still running.\n", display.GPUTime(ms))
	}
	if ms := report.OmittedGPUMillis; ms > 0 {
		fmt.Fprintf(t.Err, "Not included: %s with no recorded date, tier or model.\n", display.GPUTime(ms))
	}
}

func fixedPoint(x float64, decimals int) safetext.Value {
	return safetext.Value(strconv.FormatFloat(x, 'f', decimals, 64))
}

// printUsageCSV prints the report as CSV. It adds the organization and utilization columns only on request, because
// programs rely on the other columns.
func printUsageCSV(ctx context.Context, t *terminal.Terminal, report client.GPUUsage, withOrganization, withUtilization bool) int {
	header := []string{"period", "tenant", "tier", "model", "gpu_hours", "cost", "gpu_ms"}
	if withOrganization {
		header = append(header, "organization")
	}
	columns := len(header)
	if withUtilization {
		header = append(header, "utilization_percent", "measured_gpu_ms")
	}
	w := safetext.NewCSVWriter(t.Out, header...)
	for _, r := range report.Rows {
		row := []safetext.Cell{safetext.Value(r.Period), safetext.Text(r.Tenant), safetext.Text(r.Tier), safetext.Text(r.Model),
			fixedPoint(r.GPUHours, 6), fixedPoint(r.Cost, 6), safetext.Value(fmt.Sprint(r.GPUMillis)), safetext.Text(r.Organization)}
		mean, measured := safetext.Value(""), safetext.Value("0")
		if u := r.Utilization; u != nil {
			mean = fixedPoint(u.Percent, 1)
			measured = safetext.Value(fmt.Sprint(u.MeasuredMillis))
		}
		if w.Write(append(row[:columns], mean, measured)[:len(header)]...) != nil {
			break
		}
	}
	return flushCSV(ctx, t, w)
}

func flushCSV(ctx context.Context, t *terminal.Terminal, w *safetext.CSVWriter) int {
	if err := w.Flush(); err != nil {
		return cmdline.Fail(ctx, t, fmt.Errorf("write CSV: %w", err))
	}
	return exit.OK
}
