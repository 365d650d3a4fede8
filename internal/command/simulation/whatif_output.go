package simulation

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/sim/report"
	"github.com/gangd/gangd/internal/sim/trace"
	"github.com/gangd/gangd/internal/sim/whatif"
)

const (
	// A replay is unreliable if its mean wait is off by more than both of these.
	maxWaitError        = 0.25
	maxWaitErrorSeconds = 60
	// shortWaitSeconds is the mean wait below which the replay's error is given in seconds.
	shortWaitSeconds = 10
	// maxTenantRows limits the table of tenants.
	maxTenantRows = 10
)

// comparison is the result of "gangd whatif".
type comparison struct {
	From     time.Time        `json:"from"`
	Until    time.Time        `json:"until"`
	Gangs    int              `json:"gangs"`
	Measured whatif.Figures   `json:"measured"`
	Replayed whatif.Figures   `json:"replayed"`
	Changed  []whatif.Figures `json:"changed"`

	// titles head the columns of Changed. tiers are sorted by priority.
	titles, tiers []string
}

func (c *comparison) warnings(modelsWithoutLoadTime []string) []string {
	if c.Gangs == 0 {
		return []string{"Warning: no gang ran or waited since " + c.From.Format(time.DateTime) + " UTC, so there is nothing to replay. Try a longer -since."}
	}
	out := trace.LoadTimeWarning(modelsWithoutLoadTime, "the agent's configuration")
	measured := c.Measured.Wait.Mean
	if math.Abs(c.Replayed.Wait.Mean-measured) > max(maxWaitError*measured, maxWaitErrorSeconds) {
		out = append(out, "Warning: the replay does not match what was measured. It has today's nodes and policy, and no outages,\n"+
			"maintenance or budgets. Choose a -since in which those did not change.")
	}
	if rejected := c.Replayed.Rejected; rejected > 0 {
		out = append(out, "Warning: the replay leaves out "+display.Count(rejected, "gang")+" that today's nodes and policy would reject.")
	}
	return out
}

func (c *comparison) print(t *terminal.Terminal) {
	for _, f := range c.Changed {
		fmt.Fprintln(t.Out, display.Clean(c.answer(&f)))
	}
	fmt.Fprintf(t.Out, "The replay of %s in the last %s differs from the measured mean wait by %s, and GPU time by %s.\n",
		display.Count(c.Gangs, "gang"), display.Duration(c.Until.Sub(c.From)),
		waitDifference(c.Replayed.Wait.Mean, c.Measured.Wait.Mean), difference(c.Replayed.Held, c.Measured.Held))
	if unfinished := c.Measured.Unfinished; unfinished > 0 {
		fmt.Fprintf(t.Out, "It uses an estimated run time for %s.\n", display.Count(unfinished, "unfinished gang"))
	}
	fmt.Fprintf(t.Out, "\n%s\n", display.Table(c.totals()))
	t.Section("Mean wait by tier", c.waitTable("Tier", c.tiers, func(f *whatif.Figures) map[string]report.Spread { return f.WaitByTier }))
	tenants := c.tenantsByWait()
	title := "Mean wait by tenant"
	if len(tenants) > maxTenantRows {
		title += fmt.Sprintf(" (the %d longest of %d)", maxTenantRows, len(tenants))
		tenants = tenants[:maxTenantRows]
	}
	t.Section(title, c.waitTable("Tenant", tenants, func(f *whatif.Figures) map[string]report.Spread { return f.WaitByTenant }))
	if len(c.Changed) == 0 {
		fmt.Fprintln(t.Out, "\nTo try a change, run: gangd whatif -nodes +4")
	}
}

// answer compares a change with the replay rather than with the measured figures, so that the replay's errors cancel out.
func (c *comparison) answer(f *whatif.Figures) string {
	before := secondsText(c.Replayed.Wait.Mean)
	after := secondsText(f.Wait.Mean)
	text := fmt.Sprintf("With %s, the mean wait would have been %s instead of %s.", f.Change, after, before)
	if after == before {
		text = fmt.Sprintf("With %s, the mean wait would have stayed at %s.", f.Change, before)
	}
	if rejected := f.Rejected - c.Replayed.Rejected; rejected > 0 {
		text += fmt.Sprintf(" That excludes %s that could not have run at all.", display.Count(rejected, "gang"))
	}
	if unfinished := f.Unfinished - c.Replayed.Unfinished; unfinished > 0 {
		text += fmt.Sprintf(" Waits count only until now, when %s would still be unfinished.", display.Count(unfinished, "more gang"))
	}
	return text
}

// waitDifference is like difference, but in seconds for a short wait, of which a percentage would say little.
func waitDifference(replayed, measured float64) string {
	if measured < shortWaitSeconds {
		return secondsText(math.Abs(replayed - measured))
	}
	return difference(replayed, measured)
}

func difference(replayed, measured float64) string {
	return fmt.Sprintf("%.0f %%", 100*math.Abs(replayed-measured)/max(measured, 1))
}

func (c *comparison) header(first string) []string {
	return append([]string{first, "Measured", "Replayed"}, c.titles...)
}

// row returns a row with one cell for each column.
func (c *comparison) row(name string, cell func(*whatif.Figures) string) []string {
	row := []string{name, cell(&c.Measured), cell(&c.Replayed)}
	for i := range c.Changed {
		row = append(row, cell(&c.Changed[i]))
	}
	return row
}

func (c *comparison) totals() [][]string {
	rows := [][]string{
		c.header(""),
		c.row("Mean wait", func(f *whatif.Figures) string { return secondsText(f.Wait.Mean) }),
		c.row("Median wait", func(f *whatif.Figures) string { return secondsText(f.Wait.P50) }),
		c.row("p99 wait", func(f *whatif.Figures) string { return secondsText(f.Wait.P99) }),
		c.row("GPU time", func(f *whatif.Figures) string { return gpuSecondsText(f.Held) }),
		c.row("  loading", func(f *whatif.Figures) string { return gpuSecondsText(f.Loading) }),
		c.row("  lost", func(f *whatif.Figures) string { return gpuSecondsText(f.Lost) }),
		c.row("Preemptions", func(f *whatif.Figures) string { return display.NonZero(f.Preemptions) }),
		c.row("Unfinished gangs", func(f *whatif.Figures) string { return display.NonZero(f.Unfinished) }),
		c.row("Rejected gangs", func(f *whatif.Figures) string { return display.NonZero(f.Rejected) }),
	}
	rows = slices.DeleteFunc(rows, func(row []string) bool { return strings.Join(row[1:], "") == "" })
	for _, row := range rows[1:] {
		for i := range row {
			row[i] = cmp.Or(row[i], "0")
		}
	}
	gpus := c.row("GPUs", func(f *whatif.Figures) string { return fmt.Sprint(f.GPUs) })
	utilization := c.row("Utilization", func(f *whatif.Figures) string { return display.Percent(f.Utilization) })
	gpus[1] = "" // the cluster's past size is not in the history
	utilization[1] = ""
	return append(rows, gpus, utilization)
}

// waitTable returns the mean waits of the classes that had gangs, or "" if there is only one.
func (c *comparison) waitTable(title string, classes []string, waits func(*whatif.Figures) map[string]report.Spread) string {
	rows := [][]string{c.header(title)}
	for _, class := range classes {
		if _, hadGangs := waits(&c.Measured)[class]; !hadGangs {
			continue
		}
		rows = append(rows, c.row(class, func(f *whatif.Figures) string {
			if wait, ran := waits(f)[class]; ran {
				return secondsText(wait.Mean)
			}
			return "rejected"
		}))
	}
	if len(rows) <= 2 {
		return ""
	}
	return display.Table(rows)
}

// tenantsByWait sorts the tenants by their longest mean wait in any column, the longest first.
func (c *comparison) tenantsByWait() []string {
	longest := make(map[string]float64)
	for _, f := range append([]whatif.Figures{c.Measured, c.Replayed}, c.Changed...) {
		for tenant, wait := range f.WaitByTenant {
			longest[tenant] = max(longest[tenant], wait.Mean)
		}
	}
	return slices.SortedFunc(maps.Keys(longest), func(a, b string) int { return cmp.Or(cmp.Compare(longest[b], longest[a]), cmp.Compare(a, b)) })
}
