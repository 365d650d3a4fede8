package cluster

import (
	"context"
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
	"github.com/gangd/gangd/internal/timespan"
)

// MaintenanceCommand implements "gangd maintenance".
type MaintenanceCommand struct {
	from, until, domain string
	nodes, tenants      cmdline.StringList
	all, remove, asJSON bool
}

// Describe returns the command's name and help text.
func (*MaintenanceCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "maintenance",
		Arguments: " [NAME]",
		Synopsis:  "Manage maintenance windows",
		Text: "Lists maintenance windows, or creates or replaces the window NAME.\n\n" +
			"A gang does not start on a node if its estimated run would overlap a window there.\n" +
			"During the window, the nodes accept no new gangs. Running gangs that can checkpoint\n" +
			"are moved; the others keep running, so drain the nodes in Nomad before work begins.\n\n" +
			"With -tenant, the window instead reserves the nodes for those tenants. Other gangs\n" +
			"save and leave before it begins, and borrow idle GPUs only if they can yield at once.\n" +
			"The output lists the running gangs that cannot leave without losing work.",
	}
}

// Flags declares the command's options.
func (cmd *MaintenanceCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.StringVar(&cmd.from, "from", "now", "Start `TIME`: now, a delay such as 90m, or a timestamp such as 2026-12-24T22:00:00Z.")
	flags.StringVar(&cmd.until, "until", "", "End `TIME`: a timestamp, or a duration from the start such as 4h.")
	flags.Var(&cmd.nodes, "node", "Apply the window to the node with this `NAME` or ID. May be repeated.")
	flags.StringVar(&cmd.domain, "domain", "", "Apply the window to the topology domain `LEVEL=NAME`, including nodes that join it\nlater.")
	flags.BoolVar(&cmd.all, "all", false, "Apply the window to the whole cluster.")
	flags.Var(&cmd.tenants, "tenant", "Reserve the nodes for the tenant `NAME`. May be repeated.")
	flags.BoolVar(&cmd.remove, "delete", false, "Delete the window, even if it is active.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// Run executes the command, and returns its exit code.
func (cmd *MaintenanceCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	var err error
	var m client.Maintenance
	switch {
	case len(args) > 1:
		return cmdline.UsageError(t, "maintenance takes one NAME")
	case len(args) == 0 && (cmd.until != "" || cmd.remove || cmd.all || cmd.domain != "" || len(cmd.nodes) > 0 || len(cmd.tenants) > 0):
		return cmdline.UsageError(t, "a window NAME is required")
	case len(args) == 0:
		m, err = c.Maintenance(ctx)
	case cmd.remove:
		m, err = c.DeleteWindow(ctx, args[0])
	default:
		var w client.Window
		w, err = cmd.window(t.Now())
		if err != nil {
			return cmdline.UsageError(t, "%v", err)
		}
		w.Name = args[0]
		m, err = c.PutWindow(ctx, w)
	}
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return showWindows(t, m, cmd.asJSON)
}

// window returns the window that the options describe, without its name.
func (cmd *MaintenanceCommand) window(now time.Time) (client.Window, error) {
	var w client.Window
	if cmdline.CountTrue(len(cmd.nodes) > 0, cmd.domain != "", cmd.all) != 1 {
		return w, fmt.Errorf("specify exactly one of -node, -domain and -all")
	}
	if cmd.until == "" {
		return w, fmt.Errorf("-until is required")
	}
	from, err := timeOrDelay(cmd.from, now)
	if err != nil {
		return w, fmt.Errorf("-from: %w", err)
	}
	until, err := timeOrDelay(cmd.until, from)
	if err != nil {
		return w, fmt.Errorf("-until: %w", err)
	}
	w.From = from.UnixMilli()
	w.Until = until.UnixMilli()
	w.Nodes = cmd.nodes
	w.Tenants = cmd.tenants
	if cmd.domain != "" {
		var found bool
		w.Level, w.Domain, found = strings.Cut(cmd.domain, "=")
		if !found || w.Level == "" || w.Domain == "" {
			return w, fmt.Errorf("invalid -domain %q: expected LEVEL=NAME, such as leaf=l3", cmd.domain)
		}
	}
	return w, nil
}

// timeOrDelay parses "now", a timestamp, or a duration that is added to after.
func timeOrDelay(text string, after time.Time) (time.Time, error) {
	if text == "now" {
		return after, nil
	}
	if d, err := timespan.Parse(text); err == nil && d >= 0 {
		return after.Add(d), nil
	}
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return at, fmt.Errorf("invalid time %q: expected a timestamp such as 2026-12-24T22:00:00Z or a duration such as 90m", text)
	}
	return at, nil
}

func showWindows(t *terminal.Terminal, m client.Maintenance, asJSON bool) int {
	if asJSON {
		return t.PrintJSON(m)
	}
	if len(m.Windows) == 0 {
		fmt.Fprintln(t.Out, "No maintenance windows")
		return exit.OK
	}
	rows := [][]string{{"Window", "From", "Until", "Starts", "Scope", "Reserved for"}}
	for _, w := range m.Windows {
		rows = append(rows, []string{w.Name, windowTime(w.From), windowTime(w.Until), startsText(t, w), scopeText(w), strings.Join(w.Tenants, ", ")})
	}
	fmt.Fprintln(t.Out, t.Fit(display.Table(rows)))
	for _, w := range m.Windows {
		for _, tenant := range w.UnknownTenants {
			fmt.Fprintf(t.Out, "\nWindow %s admits tenant %q, which has no token, tenant block or gang yet. Check its spelling.\n", w.Name, tenant)
		}
		showObstacles(t, w)
	}
	return exit.OK
}

// showObstacles lists the gangs that stand in the way of a window's tenants.
func showObstacles(t *terminal.Terminal, w client.WindowStatus) {
	if len(w.Obstacles) == 0 {
		return
	}
	rows := [][]string{{"Gang", "Tenant", "GPUs", "Unsaved work", "Ends", "If its GPUs are needed"}}
	for _, o := range w.Obstacles {
		ends := "unknown"
		if o.End != 0 {
			ends = "in " + display.Duration(max(0, display.UnixMilli(o.End).Sub(t.Now())))
		}
		outcome := "it loses its work"
		if !o.Preemptible {
			outcome = "it keeps them (not preemptible)"
		}
		unsaved := display.Duration(time.Duration(o.UnsavedMillis) * time.Millisecond)
		rows = append(rows, []string{o.ID, o.Tenant, strconv.Itoa(o.GPUs), unsaved, ends, outcome})
	}
	fmt.Fprintf(t.Out, "\nRunning gangs in the way of %s:\n%s\n", w.Name, t.Fit(display.Table(rows)))
	if w.MoreObstacles > 0 {
		fmt.Fprintf(t.Out, "and %d more\n", w.MoreObstacles)
	}
	fmt.Fprintln(t.Out, "To avoid this, choose other nodes or a later start, or ask the gangs' owners to stop them.")
}

func windowTime(ms int64) string { return display.UnixMilli(ms).Format("2006-01-02 15:04 UTC") }

func startsText(t *terminal.Terminal, w client.WindowStatus) string {
	if left := display.UnixMilli(w.From).Sub(t.Now()); left > 0 {
		return "in " + display.Duration(left)
	}
	return "active, ends in " + display.Duration(display.UnixMilli(w.Until).Sub(t.Now()))
}

// maxWindowNodesShown is how many nodes the list names for each window.
const maxWindowNodesShown = 4

func scopeText(w client.WindowStatus) string {
	switch {
	case w.Level != "":
		return w.Level + " " + w.Domain
	case len(w.NodeNames) == 0:
		return "all nodes"
	case len(w.NodeNames) > maxWindowNodesShown:
		return fmt.Sprintf("%s and %d more", strings.Join(w.NodeNames[:maxWindowNodesShown], ", "), len(w.NodeNames)-maxWindowNodesShown)
	}
	return strings.Join(w.NodeNames, ", ")
}
