package tenants

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
)

// SharesCommand implements "gangd shares".
type SharesCommand struct {
	asJSON bool
}

// Describe returns the command's name and help text.
func (*SharesCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:     "shares",
		Synopsis: "Show GPU usage and fair share by tenant and tier",
		Text: "For each tenant, shows GPUs in use (Running), pending gangs and the GPUs they request,\n" +
			"its weighted max-min fair share of the healthy GPUs, its decayed past usage in GPUs,\n" +
			"and the total GPU time charged. The totals of an organization precede its tenants. A\n" +
			"tenant token sees its own tenant and its organization's total.\n\n" +
			"For each tier, shows usage, demand and the longest current wait (Oldest). The median\n" +
			"wait, the share of warm starts and the median time to first step cover the last 256\n" +
			"starts under the current leader. Met counts the gangs whose first step, loading\n" +
			"included, came within the tier's target_wait.\n\n" +
			"Goodput is the GPU time that gangs spend running, less work that must be repeated, as\n" +
			"a share of all healthy GPU time. Utilization is how busy the allocated GPUs are now.",
	}
}

// Flags declares the command's options.
func (cmd *SharesCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// Check validates the options and arguments.
func (cmd *SharesCommand) Check(args []string) error {
	return cmdline.ExactArgs(args, 0, "shares takes no arguments")
}

// Run executes the command, and returns its exit code.
func (cmd *SharesCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, _ []string) int {
	s, err := c.Shares(ctx)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if cmd.asJSON {
		return t.PrintJSON(s)
	}
	showShares(t, s)
	return exit.OK
}

func shareRow(organization, tenant string, r client.TenantShare) []string {
	return []string{
		organization, tenant, strconv.FormatFloat(r.Weight, 'g', -1, 64), display.NonZero(r.Guaranteed), display.NonZero(r.MaxGPUs),
		fmt.Sprint(r.Running), fmt.Sprint(r.Waiting), fmt.Sprint(r.Wanted), fractionalGPUs(r.Entitled), fractionalGPUs(r.Past), display.GPUTime(r.GPUMillis), view.ActivityCell(r.Activity),
	}
}

// showShares lists each organization's totals followed by its tenants, and then the tenants without an organization.
func showShares(t *terminal.Terminal, s client.Shares) {
	rows := [][]string{{"Organization", "Tenant", "Weight", "Guaranteed", "Quota", "Running", "Pending", "Requested", "Fair share", "Past usage", "Charged", "Util"}}
	addTenants := func(organization string) {
		for _, r := range s.Tenants {
			if r.Organization == organization {
				rows = append(rows, shareRow(organization, r.Name, r))
			}
		}
	}
	for _, o := range s.Organizations {
		rows = append(rows, shareRow(o.Name, "(total)", o))
		addTenants(o.Name)
	}
	addTenants("")
	var sum client.TenantShare
	for _, r := range slices.Concat(s.Organizations, s.Tenants) {
		if r.Organization != "" {
			continue // the row of the tenant's organization already includes it
		}
		sum.Running += r.Running
		sum.Waiting += r.Waiting
		sum.Wanted += r.Wanted
		sum.Entitled += r.Entitled
		sum.Past += r.Past
		sum.GPUMillis += r.GPUMillis
	}
	rows = append(rows, []string{
		"", "all", "", "", "", fmt.Sprint(sum.Running), fmt.Sprint(sum.Waiting), fmt.Sprint(sum.Wanted), fractionalGPUs(sum.Entitled), fractionalGPUs(sum.Past), display.GPUTime(sum.GPUMillis),
		view.ActivityCell(s.Activity),
	})
	fmt.Fprintln(t.Out, display.Table(rows))
	fmt.Fprintln(t.Out)
	fmt.Fprintln(t.Out, display.Table(tierRows(s)))
	fmt.Fprintf(t.Out, "\n%d healthy GPUs, %d free\n", s.Capacity, s.Free)
	if s.GoodputMillis > 0 {
		fmt.Fprintf(t.Out, "Goodput: %s over the last %s\n", display.Percent(s.Goodput), shortDuration(s.GoodputMillis))
	}
	if a := s.Activity; a.Measured > 0 {
		fmt.Fprintf(t.Out, "Utilization: %s on %s; %d held by idle gangs\n", view.ActivityCell(a), display.Count(a.Measured, "GPU"), a.Idle)
	}
}

func tierRows(s client.Shares) [][]string {
	rows := [][]string{{"Tier", "Priority", "Min share", "Credit", "Running", "Pending", "Requested", "Oldest", "Median wait", "Target", "Met", "Warm", "First step"}}
	for _, r := range s.Tiers {
		share := ""
		met := ""
		if r.MinShare > 0 {
			share = strconv.FormatFloat(r.MinShare*100, 'g', 3, 64) + " %"
		}
		if r.TargetMillis > 0 && r.FirstSteps > 0 {
			met = fmt.Sprintf("%d of %d", r.Met, r.FirstSteps)
		}
		median := ""
		warm := ""
		if r.Attempts > 0 {
			warm = display.Percent(float64(r.WarmAttempts) / float64(r.Attempts))
		}
		if r.Starts > 0 {
			median = shortDuration(r.MedianMillis)
		}
		rows = append(rows, []string{
			r.Name, fmt.Sprint(r.Priority), share, display.GPUTime(int64(r.CreditGPUSeconds * 1000)),
			fmt.Sprint(r.Running), fmt.Sprint(r.Waiting), fmt.Sprint(r.Wanted), nonZeroDuration(r.OldestMillis), median, nonZeroDuration(r.TargetMillis), met,
			warm, nonZeroDuration(r.FirstStepMillis),
		})
	}
	return rows
}

// shortDuration formats a duration, and uses milliseconds below one second.
func shortDuration(ms int64) string {
	if ms < 1000 {
		return fmt.Sprintf("%d ms", ms)
	}
	return display.Duration(time.Duration(ms) * time.Millisecond)
}

func nonZeroDuration(ms int64) string {
	if ms == 0 {
		return ""
	}
	return shortDuration(ms)
}

func fractionalGPUs(n float64) string { return strconv.FormatFloat(n, 'f', 1, 64) }
