package simulation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/sim/report"
)

// showReports prints tables of the results under each policy.
func showReports(t *terminal.Terminal, reports []report.Report) {
	rows := [][]string{{"Policy", "Utilization", "Goodput", "Work/GPU-h", "Preempted", "Delay mean", "p50", "p99", "Slowdown", "Wait mean", "p99",
		"Deadlines missed", "Unfinished", "Failed", "Rejected", "Lost", "Loading", "Max wait (largest)", "Elapsed"}}
	for _, r := range reports {
		a := r.All
		rows = append(rows, []string{
			r.Policy, display.Percent(r.Utilization), display.Percent(r.Goodput), twoDecimals(r.WorkPerGPUHour), display.NonZero(r.Preemptions),
			secondsText(a.Delay.Mean), secondsText(a.Delay.P50), secondsText(a.Delay.P99), twoDecimals(a.Slowdown.Mean), secondsText(a.Wait.Mean), secondsText(a.Wait.P99),
			deadlinesMissed(a), display.NonZero(a.Unfinished), display.NonZero(a.Failed), display.NonZero(a.Rejected), gpuSecondsText(a.Lost), gpuSecondsText(a.Loading),
			fmt.Sprintf("%s (%s)", secondsText(r.Widest.Wait), display.Count(r.Widest.GPUs, "GPU")), fmt.Sprintf("%.2fs", r.TookSeconds),
		})
	}
	fmt.Fprintln(t.Out, display.Table(rows))
	t.Section("Starts", display.Table(startRows(reports)))
	t.Section("By tier", display.Table(classRows(reports, func(r report.Report) []report.Row { return r.ByTier })))
	t.Section("By size", display.Table(classRows(reports, func(r report.Report) []report.Row { return r.BySize })))
	if len(reports[0].ByOrganization) > 0 {
		t.Section("By organization", display.Table(classRows(reports, func(r report.Report) []report.Row { return r.ByOrganization })))
	}
	fmt.Fprintln(t.Out, "\n"+strings.TrimSpace(legend(reports)))
}

// legend explains the columns of the tables, and the policies.
func legend(reports []report.Report) string {
	var b strings.Builder
	b.WriteString("Utilization: share of healthy GPU time allocated to gangs.\n" +
		"Goodput: GPU time spent running, less work that must be repeated, as a share of all healthy GPU time.\n" +
		"Work/GPU-h: GPU-hours of work done per GPU-hour allocated, with each gang's progress valued at its most efficient size.\n" +
		"Warm: share of starts in which no member had to load a model.\n" +
		"First step: time from submission until the run begins, including loading.\n" +
		"Delay: time from submission to completion, minus the run time on an idle cluster.\n" +
		"Slowdown: mean time from submission to completion, divided by that run time (at least 10s).\n" +
		"Wait: total time queued, including after preemptions and failures.\n" +
		"p50, p99: percentiles of the preceding column.\n" +
		"Max wait (largest): longest wait among the gangs with the most GPUs.\n" +
		"Lost: GPU time that had to be repeated. Loading: GPU time spent loading weights and checkpoints.\n")
	if slices.ContainsFunc(reports[0].ByTier, func(r report.Row) bool { return r.TargetMet != nil }) {
		b.WriteString("Target met: share of gangs whose first step came within the tier's target_wait.\n")
	}
	if reports[0].All.Deadlines > 0 {
		b.WriteString("Deadlines missed: gangs that failed or did not finish in time, of those with a deadline.\n")
	}
	if slices.ContainsFunc(reports, func(r report.Report) bool { return r.All.Rejected > 0 }) {
		b.WriteString("Rejected: gangs that can never fit the cluster.\n")
	}
	if len(reports) > 1 {
		b.WriteString("\n")
		rows := make([][2]string, 0, len(reports))
		for _, p := range report.Policies() {
			rows = append(rows, [2]string{p.Name, p.Text})
		}
		b.WriteString(display.KeyValues(rows))
	}
	return b.String()
}

// classRows returns a row for each class of gangs and each policy, grouped by class. rowsOf selects the classes, such
// as tiers or sizes.
func classRows(reports []report.Report, rowsOf func(report.Report) []report.Row) [][]string {
	rows := [][]string{{"Class", "Gangs", "Policy", "Delay mean", "p50", "p99", "Slowdown", "Wait mean", "p50", "p99",
		"Deadlines missed", "Unfinished", "Failed", "Rejected", "Lost", "Loading"}}
	for i := range rowsOf(reports[0]) {
		for n, r := range reports {
			c := rowsOf(r)[i]
			name := c.Class
			gangs := fmt.Sprint(c.Gangs)
			if n > 0 {
				name = ""
				gangs = ""
			}
			row := []string{
				name, gangs, r.Policy, secondsText(c.Delay.Mean), secondsText(c.Delay.P50), secondsText(c.Delay.P99), twoDecimals(c.Slowdown.Mean),
				secondsText(c.Wait.Mean), secondsText(c.Wait.P50), secondsText(c.Wait.P99),
				deadlinesMissed(c), display.NonZero(c.Unfinished), display.NonZero(c.Failed), display.NonZero(c.Rejected), gpuSecondsText(c.Lost), gpuSecondsText(c.Loading),
			}
			if c.Gangs == 0 {
				clear(row[3:10]) // statistics are meaningless without gangs
			}
			rows = append(rows, row)
		}
	}
	return rows
}

// startRows lists warm starts and time to first step by tier and policy.
func startRows(reports []report.Report) [][]string {
	rows := [][]string{{"Tier", "Policy", "Starts", "Warm", "First step mean", "p50", "p99", "Target met"}}
	hasWakes := slices.ContainsFunc(reports, func(r report.Report) bool { return r.All.Wakes > 0 })
	if hasWakes {
		rows[0] = slices.Insert(rows[0], 4, "Woken")
	}
	for i := range reports[0].ByTier {
		for n, r := range reports {
			c := r.ByTier[i]
			if c.Gangs == 0 {
				continue
			}
			if n > 0 {
				c.Class = ""
			}
			row := []string{
				c.Class, r.Policy, fmt.Sprint(c.Starts), display.Percent(c.WarmShare), secondsText(c.FirstStep.Mean), secondsText(c.FirstStep.P50), secondsText(c.FirstStep.P99),
				targetMet(c),
			}
			if hasWakes {
				row = slices.Insert(row, 4, display.Percent(float64(c.Wakes)/float64(max(c.Starts, 1))))
			}
			rows = append(rows, row)
		}
	}
	return rows
}

func deadlinesMissed(r report.Row) string {
	if r.Deadlines == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d", r.DeadlinesMissed, r.Deadlines)
}

func targetMet(r report.Row) string {
	if r.TargetMet == nil {
		return ""
	}
	return display.Percent(*r.TargetMet)
}

func secondsText(s float64) string { return display.Duration(time.Duration(s * float64(time.Second))) }

func twoDecimals(r float64) string { return fmt.Sprintf("%.2f", r) }

func gpuSecondsText(s float64) string { return display.GPUTime(int64(s * 1000)) }
