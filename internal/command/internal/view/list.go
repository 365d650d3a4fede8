package view

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// PrintGangs prints a table of gangs. It includes the submitters, unless user has submitted all gangs with one token.
func PrintGangs(t *terminal.Terminal, gangs []client.Gang, user string) {
	printGangs(t, gangs, user, false)
}

// PrintGangsInFull is like PrintGangs, but adds the commits, and shortens nothing.
func PrintGangsInFull(t *terminal.Terminal, gangs []client.Gang, user string) {
	printGangs(t, gangs, user, true)
}

func printGangs(t *terminal.Terminal, gangs []client.Gang, user string, inFull bool) {
	if len(gangs) == 0 {
		fmt.Fprintln(t.Out, "No gangs")
		return
	}
	showSubmitters := slices.ContainsFunc(gangs, func(g client.Gang) bool { return g.User != user || g.Submitter != gangs[0].Submitter })
	rows := [][]string{{"ID", "Tier", "Tenant", "GPUs", "State", "Step", "Util", "Age", "Commit", "Command", "Submitter", "Reason"}}
	for _, g := range gangs {
		submitter := ""
		if showSubmitters {
			submitter = SubmitterText(g)
		}
		id := g.ID
		state := StateText(g)
		step := StepText(g.Progress)
		utilization := utilizationCell(g)
		why := whyText(g)
		if g.Array != nil && len(g.ArrayCounts) > 0 {
			id = g.Array.ID
			step = ""
			utilization = ""
			state, why = arrayLine(g)
		}
		commit := ""
		if inFull {
			commit = shortSourceText(g.Source)
		}
		age := display.Duration(t.Now().Sub(display.UnixMilli(g.Accepted)))
		rows = append(rows, []string{id, g.Tier, g.Tenant, fmt.Sprint(g.Size()), state, step, utilization, age, commit, describedText(g), submitter, why})
	}
	if inFull {
		fmt.Fprintln(t.Out, display.Table(rows))
		return
	}
	abbreviateCommands(t, rows, gangs)
	fmt.Fprintln(t.Out, t.Fit(display.Table(rows)))
}

// arrayLine returns the State and Reason cells for an array, which a list represents by its first element g.
func arrayLine(g client.Gang) (state, why string) {
	var elements []ganginfo.Status
	for state := range g.ArrayCounts {
		elements = append(elements, ganginfo.Status{Record: gang.Record{State: gang.State(state)}})
	}
	state = string(ganginfo.ArrayState(elements))
	why = fmt.Sprintf("array of %d: %s", g.Array.Size, CountsText(client.Array{Counts: g.ArrayCounts}))
	if state == string(client.Queued) && !g.State.Terminal() {
		state = StateText(g)
		if g.Reason != "" {
			why += "; " + g.Reason
		}
	}
	return state, why
}

// PrintIDs prints the IDs of accepted gangs and arrays, and returns the exit code.
func PrintIDs(t *terminal.Terminal, accepted client.Gangs, asJSON bool) int {
	for _, g := range FirstOfGroups(accepted.Gangs) {
		if g.Code == client.WaitConstraint { // no node matches, so waiting is unlikely to help
			fmt.Fprintf(t.Err, "Warning: %s cannot start yet: %s\n", GroupID(g), display.Clean(g.Reason))
		}
		if !asJSON {
			fmt.Fprintln(t.Out, GroupID(g))
		}
	}
	if asJSON {
		return t.PrintJSON(accepted)
	}
	return exit.OK
}

// OutcomeLine returns the ID and state of a finished gang, with the reason if it did not succeed.
func OutcomeLine(g client.Gang) string {
	if g.State == client.Succeeded || g.Why == "" || g.Why == string(g.State) {
		return fmt.Sprintf("%s %s", g.ID, g.State)
	}
	return fmt.Sprintf("%s %s: %s", g.ID, g.State, display.Clean(g.Why))
}
