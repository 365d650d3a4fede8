package submit

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/gangfile"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/upload"
	"github.com/gangd/gangd/internal/command/internal/view"
)

// shownElements is how many elements are shown at each end of a long array.
const shownElements = 4

// PlanCommand implements "gangd plan".
type PlanCommand struct {
	asJSON bool
	inputs gangfile.Inputs
}

// Describe returns the command's name and help text.
func (*PlanCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "plan",
		Arguments: " FILE",
		Synopsis:  "Predict where and when gangs would start",
		Text: "Runs the scheduler on a copy of the cluster, and shows each gang's start, placement\n" +
			"and the gangs that it would preempt. Refuses what submit would refuse, but submits,\n" +
			"uploads and reserves nothing.\n\n" +
			"Assumes that every gang succeeds after its estimate. Leaves out later submissions,\n" +
			"nodes that autoscaling would add, downloads of weights, and existing gangs that wait\n" +
			"for a dependency, an array limit or a retry. A gang that needs such a node or gang has\n" +
			"the start \"unknown\". The simulation stops after 3 s, and gangs that have not started\n" +
			"by then show their reservation or a lower bound.\n\n" +
			"Exits with 0 if the file would be accepted, 1 if not, and 2 if it cannot be read.",
	}
}

// Flags declares the command's options.
func (cmd *PlanCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	cmd.inputs.Declare(t, flags)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON, with every node and array element.")
}

// Check validates the options and arguments.
func (cmd *PlanCommand) Check(args []string) error {
	return cmdline.ExactArgs(args, 1, "plan takes one FILE, or - for standard input")
}

// Run executes the command, and returns its exit code.
func (cmd *PlanCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	f, code := gangfile.Load(ctx, t, args[0], &cmd.inputs, upload.AssumeStored)
	if code != exit.OK {
		return code
	}
	plan, err := f.Plan(ctx, c)
	switch {
	case err != nil:
		return gangfile.Fail(ctx, t, err, args[0], f)
	case cmd.asJSON:
		return t.PrintJSON(plan)
	}
	showPlan(t, plan)
	return exit.OK
}

func showPlan(t *terminal.Terminal, p client.Plan) {
	starts := [][]string{{"Gang", "GPUs", "Start", "End", "Warm", "Placement"}}
	waits := [][]string{{"Gang", "Position", "Code", "Reason"}}
	for i, g := range p.Gangs {
		if isElidedElement(p.Gangs, i) {
			if !isElidedElement(p.Gangs, i-1) {
				starts = append(starts, []string{"...", "", "", "", "", ""})
			}
			continue
		}
		starts = append(starts, plannedRow(p, g))
		if g.Code != "" {
			waits = append(waits, []string{g.Name, view.PositionText(client.Gang{Position: g.Position}), string(g.Code), g.Reason})
		}
	}
	fmt.Fprintln(t.Out, t.Fit(display.Table(starts)))
	if len(waits) > 1 {
		t.Section("Would wait", display.Table(waits))
	}
	t.Section("Would preempt", victimTable(p))
	fmt.Fprintln(t.Out)
	if slices.ContainsFunc(p.Gangs, func(g client.PlannedGang) bool { return g.Downloads }) {
		fmt.Fprintln(t.Out, "Nodes must first download weights or an image. The times do not include that.")
	}
	if slices.ContainsFunc(p.Gangs, func(g client.PlannedGang) bool { return g.Starts == 0 }) {
		fmt.Fprintln(t.Out, "The plan does not include nodes that autoscaling would add.")
	}
	fmt.Fprintln(t.Out, "Nothing was submitted. Times follow the gangs' estimates.")
}

func isElidedElement(gangs []client.PlannedGang, i int) bool {
	name, _, _ := strings.Cut(gangs[i].Name, "[")
	sibling := func(j int) bool { return j >= 0 && j < len(gangs) && strings.HasPrefix(gangs[j].Name, name+"[") }
	return sibling(i-shownElements) && sibling(i+shownElements)
}

func plannedRow(p client.Plan, g client.PlannedGang) []string {
	start := cmp.Or(plannedTime(p, g.Starts), "unknown")
	warm := ""
	placement := ""
	if g.Starts == 0 && p.CutOff > p.At {
		start = "in more than " + display.Duration(display.UnixMilli(p.CutOff).Sub(display.UnixMilli(p.At)))
	}
	if g.Warm > 0 {
		warm = fmt.Sprintf("%d of %d", g.Warm, len(g.Members))
	}
	if len(g.Members) > 0 {
		placement = view.PlacementText(client.Gang{Lanes: g.Members})
	}
	return []string{g.Name, fmt.Sprint(g.GPUs), start, plannedTime(p, g.Ends), warm, placement}
}

// plannedTime formats a time relative to that of the plan, because the local clock may differ from the leader's.
func plannedTime(p client.Plan, at int64) string {
	switch {
	case at == 0:
		return ""
	case at-p.At < 100:
		return "now"
	}
	return "in " + display.Duration(display.UnixMilli(at).Sub(display.UnixMilli(p.At)))
}

func victimTable(p client.Plan) string {
	rows := [][]string{{"Gang", "Tenant", "Tier", "GPUs", "Stop", "When", "For"}}
	for _, g := range p.Gangs {
		for _, v := range g.Victims {
			stop := v.Mode
			if v.ShrinksTo > 0 {
				stop += fmt.Sprintf(", shrinks to %d", v.ShrinksTo)
			} else if v.Moves {
				stop += ", moves"
			}
			rows = append(rows, []string{cmp.Or(v.ID, "(another tenant's)"), v.Tenant, v.Tier, fmt.Sprint(v.GPUs), stop, plannedTime(p, v.At), g.Name})
		}
	}
	if len(rows) == 1 {
		return ""
	}
	return display.Table(rows)
}
