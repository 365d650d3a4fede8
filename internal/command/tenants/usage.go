package tenants

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/safetext"
	"github.com/gangd/gangd/internal/timespan"
)

// storageTimeout keeps an outage of the blob store from delaying the report for long.
const storageTimeout = 15 * time.Second

// UsageCommand implements "gangd usage".
type UsageCommand struct {
	asJSON          bool
	asCSV           bool
	withUtilization bool
	withSplit       bool
	asTrace         bool
	since           time.Time
	query           client.GPUUsageQuery
}

// Describe returns the command's name and help text.
func (*UsageCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:     "usage",
		Synopsis: "Report who used the GPUs, and how much was wasted",
		Text: "Reports the GPU time that gangs have held, including running ones, by UTC day:\n\n" +
			"  gangd usage -since 7d\n" +
			"  gangd usage -since 7d -by submitter\n\n" +
			"That time is useful, loading (also restoring or stopping) or lost (run after the last\n" +
			"checkpoint of an attempt that was requeued or failed). Without a filter, the rows for\n" +
			"idle and unavailable GPUs complete the total to the cluster's capacity. Cost uses the\n" +
			"hourly_price of pools. Utilization is the mean over the measured share of the time.\n\n" +
			"It also shows what each tenant's finished gangs keep in the blob store now, except\n" +
			"with -since, -csv, -trace, -organization, -tier or -model.\n\n" +
			"A tenant token sees its own usage. With -by organization it sees its organization's\n" +
			"totals, without any detail.",
	}
}

// Flags declares the command's options.
func (cmd *UsageCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	timespan.PastVar(flags, &cmd.since, "since", t.Now, "Start with the UTC day of `TIME`: an age such as 7d or 2w, or a date. The defaults\nare then -period all, -by tenant and -split.")
	cmdline.SingleValueVar(flags, &cmd.query.From, "from", "Start with this UTC `DATE` or month, such as 2026-03-14 or 2026-03.")
	cmdline.SingleValueVar(flags, &cmd.query.To, "to", "End with this `DATE` or month, inclusive.")
	cmdline.SingleValueVar(flags, &cmd.query.Organization, "organization", "Report only the tenants of `ORGANIZATION`.")
	cmdline.SingleValueVar(flags, &cmd.query.Tenant, "tenant", "Report only `TENANT`.")
	cmdline.SingleValueVar(flags, &cmd.query.Tier, "tier", "Report only `TIER`.")
	cmdline.SingleValueVar(flags, &cmd.query.Model, "model", "Report only `MODEL`, without a version.")
	cmdline.SingleValueVar(flags, &cmd.query.Period, "period", "Sum by `day|week|month|all`. Weeks are ISO weeks. Default: month.")
	cmdline.SingleValueVar(flags, &cmd.query.By, "by", "Group by a comma-separated list of `organization|tenant|submitter|tier|model|none`.\nDefault: tenant,tier,model.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
	flags.BoolVar(&cmd.asCSV, "csv", false, "Print CSV, without a total row. An apostrophe precedes a name that a spreadsheet\nwould take for a formula, number or date.")
	flags.BoolVar(&cmd.withUtilization, "utilization", false, "With -csv, add the columns utilization_percent and measured_gpu_ms.")
	flags.BoolVar(&cmd.withSplit, "split", false, "With -csv, add the columns useful_ms, loading_ms, lost_ms, unknown_ms, idle_ms,\nunavailable_ms and uncharged_gpu_ms, which is the time of running attempts. Idle and\nunavailable time is in an extra row for each period.")
	flags.BoolVar(&cmd.asTrace, "trace", false, "Print the gangs that finished on these days, as CSV for gangd trace. It has no\ndependencies, topology or elastic sizes. The export fails after an hour.")
}

// Check validates the options and arguments.
func (cmd *UsageCommand) Check(args []string) error {
	switch {
	case len(args) > 0:
		return fmt.Errorf("unexpected argument %q", args[0])
	case cmd.asJSON && (cmd.asCSV || cmd.asTrace), cmd.asCSV && cmd.asTrace:
		return errors.New("use only one of -json, -csv and -trace")
	case !cmd.since.IsZero() && cmd.query.From != "":
		return errors.New("use only one of -since and -from")
	case cmd.asTrace && cmd.query.Period+cmd.query.By != "":
		return errors.New("-trace cannot be combined with -period or -by")
	}
	return nil
}

// Run executes the command, and returns its exit code.
func (cmd *UsageCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, _ []string) int {
	if !cmd.since.IsZero() {
		cmd.query.From = cmd.since.UTC().Format(time.DateOnly)
	}
	if cmd.asTrace {
		return exportTrace(ctx, t, c, cmd.query)
	}
	if !cmd.since.IsZero() {
		cmd.query.Period = cmp.Or(cmd.query.Period, "all")
		cmd.query.By = cmp.Or(cmd.query.By, "tenant")
		cmd.withSplit = true
	}
	report, err := c.GPUUsage(ctx, cmd.query)
	switch {
	case err != nil:
		return cmdline.FailQuery(ctx, t, err)
	case cmd.asJSON:
		return t.PrintJSON(usageReport{report, cmd.storedBytes(ctx, t, c)})
	}
	defer printOmissions(t, report)
	if cmd.asCSV {
		if !cmd.since.IsZero() {
			fmt.Fprintf(t.Err, "Covers %s.\n", coveredRange(report))
		}
		return printUsageCSV(ctx, t, report, cmd.csvColumns())
	}
	printUsageTable(t, report, cmd.groupsBy("submitter"))
	t.Section("Stored data", storageTable(cmd.storedBytes(ctx, t, c)))
	return exit.OK
}

func (cmd *UsageCommand) groupsBy(column string) bool { return strings.Contains(cmd.query.By, column) }

// usageReport is the JSON output of the command.
type usageReport struct {
	client.GPUUsage
	Stored []client.StoredBytes `json:"stored,omitempty"`
}

// storedBytes returns each tenant's stored data. A failure is only a warning, because GPU usage does not depend on the
// blob store.
func (cmd *UsageCommand) storedBytes(ctx context.Context, t *terminal.Terminal, c *client.Client) []client.StoredBytes {
	q := cmd.query
	if !cmd.since.IsZero() || q.Organization != "" || q.Tier != "" || q.Model != "" {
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

// printOmissions says what the report leaves out.
func printOmissions(t *terminal.Terminal, report client.GPUUsage) {
	if ms := report.OmittedGPUMillis; ms > 0 {
		fmt.Fprintf(t.Err, "Not included: %s with no recorded date, tier or model.\n", display.GPUTime(ms))
	}
}

func fixedPoint(x float64, decimals int) safetext.Value {
	return safetext.Value(strconv.FormatFloat(x, 'f', decimals, 64))
}

func flushCSV(ctx context.Context, t *terminal.Terminal, w *safetext.CSVWriter) int {
	if err := w.Flush(); err != nil {
		return cmdline.Fail(ctx, t, fmt.Errorf("write CSV: %w", err))
	}
	return exit.OK
}
